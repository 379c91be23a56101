package devicelist

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/text/encoding/unicode"

	"github.com/turnout-mqtt/turnout/api/client"
)

// plain is a list as documentation shows it.
const plain = `key,cluster,pin,pin_strict,blocked
Zähler-Küche,west,w1,true,
pump-02,east,,,
meter-003,west,w1,false,true
000417,lab,,,
lock 93,east,,,false
`

// devices are those of plain.
var devices = func() []client.DeviceLine {
	text := func(s string) *string { return &s }
	yes, no := true, false
	return []client.DeviceLine{
		{Key: "Zähler-Küche", Cluster: text("west"), Pin: text("w1"), PinStrict: &yes},
		{Key: "pump-02", Cluster: text("east")},
		{Key: "meter-003", Cluster: text("west"), Pin: text("w1"), PinStrict: &no, Blocked: &yes},
		{Key: "000417", Cluster: text("lab")},
		{Key: "lock 93", Cluster: text("east"), Blocked: &no},
	}
}()

func encode(t *testing.T, name, text string) string {
	t.Helper()
	out, err := named(name).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func edit(old, replacement string) string { return strings.ReplaceAll(plain, old, replacement) }

// Every usual way to save one list gives the same devices.
func TestFormsOfOneList(t *testing.T) {
	var objects strings.Builder
	for _, d := range devices {
		line, err := json.Marshal(d)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&objects, "%s\n", line)
	}
	marked, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(plain)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"as documented":                  plain,
		"NDJSON":                         objects.String(),
		"NDJSON with a byte order mark":  "\ufeff\n" + objects.String(),
		"NDJSON in UTF-16":               encode(t, "utf-16le", objects.String()),
		"NDJSON with comments":           "# devices\n// of the plant\n" + objects.String(),
		"NDJSON in a code block":         "```json\n" + objects.String() + "```\n",
		"NDJSON with capital clusters":   strings.NewReplacer(`"west"`, `"West"`, `"east"`, `" EAST\u00a0"`).Replace(objects.String()),
		"byte order mark":                "\ufeff" + plain,
		"UTF-16 with a byte order mark":  marked,
		"UTF-16 without one":             encode(t, "utf-16le", plain),
		"UTF-16, big end first":          encode(t, "utf-16be", plain),
		"Windows line ends":              edit("\n", "\r\n"),
		"old Mac line ends":              edit("\n", "\r"),
		"no end of the last line":        strings.TrimSuffix(plain, "\n"),
		"semicolons":                     edit(",", ";"),
		"tabs":                           edit(",", "\t"),
		"bars":                           edit(",", "|"),
		"separator line":                 "sep=;\r\n" + edit(",", ";"),
		"separator line with separators": "\"sep=;\";;;;\r\n" + edit(",", ";"),
		"capitals in the header":         edit("key,cluster,pin,pin_strict,blocked", "KEY,Cluster,PIN,Pin Strict,BLOCKED"),
		"spaces in the header":           edit("key,cluster,pin,pin_strict,blocked", " key , cluster, pin ,pin-strict ,blocked\u00a0"),
		"quoted header":                  "\ufeff" + edit("key,cluster,pin,pin_strict,blocked", `"key","cluster","pin","pin_strict","blocked"`),
		"spaces after separators":        edit(",", ", "),
		"spaces before separators":       edit(",", " ,"),
		"title":                          "Devices of the plant,,,,\n,,,,\n" + plain,
		"title without separators":       "Devices of the plant\n\n" + edit(",", ";"),
		"empty rows":                     edit("\n", "\n\n"),
		"rows of separators":             edit("\npump", "\n,,,,\npump") + ",,,,\n,,,,\n",
		"rows of spaces":                 edit("\npump", "\n   \npump"),
		"separator at the end":           edit("\n", ",\n"),
		"capital clusters":               strings.NewReplacer("west", "West", "east", "EAST").Replace(plain),
		"mark of a code block":           "```csv\n" + plain + "```\n",
		"capital truths":                 strings.NewReplacer("true", "TRUE", "false", "FALSE").Replace(plain),
		"German truths":                  strings.NewReplacer("true", "WAHR", "false", "FALSCH").Replace(plain),
		"numbers for truths":             strings.NewReplacer("true", "1", "false", "0").Replace(plain),
		"formula that keeps text":        edit("000417", `"=""000417"""`),
		"header again below":             edit("\n000417", "\nkey,cluster,pin,pin_strict,blocked\n000417"),
		"columns in another order": "blocked,cluster,key,pin_strict,pin\n,west,Zähler-Küche,true,w1\n,east,pump-02,,\ntrue,west,meter-003,false,w1\n" +
			",lab,000417\nfalse,east,lock 93\n",
	} {
		t.Run(name, func(t *testing.T) {
			l, err := Open(strings.NewReader(text), Options{})
			if err != nil {
				t.Fatal(err)
			}
			var got []client.DeviceLine
			for row, err := range l.Rows() {
				if err != nil || len(row.Problems) > 0 {
					t.Fatalf("line %d: %+v, %v", row.Line, row.Problems, err)
				}
				got = append(got, row.Device)
			}
			if diff := cmp.Diff(devices, got); diff != "" {
				t.Errorf("%s\n%s", l.Form, diff)
			}
			if r, err := l.Check(); err != nil || r.Devices != len(devices) || r.Rejected+len(r.Problems) > 0 {
				t.Errorf("Check: %+v, %v", r, err)
			}
		})
	}
}

// Code pages are recognized from enough text, or refused with the readings of a value.
func TestCodePages(t *testing.T) {
	for _, c := range []struct{ name, text string }{
		{"windows-1252", "Zähler Küche\nHeizung Büro\nTür Süd\nStraße 5\nMünchen\nKöln\n"},
		{"windows-1251", "Счётчик вода\nНасос подвал\nКотельная\nДвигатель\nОсвещение двор\n"},
		{"shift_jis", "水道メーター東京\nポンプ室\n冷却装置\n電力計\n照明\n"},
		{"gb18030", "水表一号楼\n冷却水泵\n上海电表\n北京仓库\n照明\n"},
		{"big5", "水錶一號樓\n冷卻水泵\n台北電錶\n倉庫\n照明設備\n"},
		{"euc-kr", "계량기 서울\n냉각 펌프\n부산 전력\n조명\n창고\n"},
	} {
		l, err := Open(strings.NewReader(encode(t, c.name, "key\n"+c.text)), Options{})
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		var got strings.Builder
		for row, err := range l.Rows() {
			if err != nil {
				t.Fatal(err)
			}
			got.WriteString(row.Device.Key + "\n")
		}
		if got.String() != c.text || l.Form.Encoding != c.name {
			t.Errorf("%s: as %s: %q", c.name, l.Form.Encoding, got.String())
		}
	}
}

func TestDoubtfulEncodings(t *testing.T) {
	short := encode(t, "windows-1252", "key\npump-1\nKühl-3\n")
	if _, err := Open(strings.NewReader(short), Options{}); err == nil || !strings.Contains(err.Error(), `line 3`) ||
		!strings.Contains(err.Error(), `"Kühl-3" as windows-1252`) || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("two readings: %v", err)
	}
	l, err := Open(strings.NewReader(short), Options{Encoding: "Windows-1252"})
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for row := range l.Rows() {
		keys = append(keys, row.Device.Key)
	}
	if !slices.Equal(keys, []string{"pump-1", "Kühl-3"}) {
		t.Errorf("named encoding: %q", keys)
	}
	french := encode(t, "windows-1252", "key\nfenêtre\nété\nà côté\ncafé\nchâteau\nélève\n") // ê is ę in windows-1250
	if _, err := Open(strings.NewReader(french), Options{}); err == nil {
		t.Error("a text that reads otherwise in another code page is taken")
	}
	mixed := "key\nKühl-1\n" + encode(t, "windows-1252", "Kühl-2\n")
	if _, err := Open(strings.NewReader(mixed), Options{}); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("two encodings in one file: %v", err)
	}
	if _, err := Open(strings.NewReader(plain), Options{Encoding: "klingon"}); err == nil {
		t.Error("an unknown encoding is taken")
	}
}

// What cannot be right is reported with its place, and the other rows are counted.
func TestProblems(t *testing.T) {
	l, err := Open(strings.NewReader("Pinn,key,cluster,blocked,,\nold,a-1,west,,,\n,8.96529E+19,west,,,\n,a-1,east,,,\n,,west,,,\n,a\x00b,west,,,\n"+
		",a-2,west,perhaps,,\n,a-3,#REF!,,,\n,a-4,west,,,stray\n,"+strings.Repeat("x", 257)+",west,,,\n,a-5\ufffd,,,,\n,a-6,west,,,\n"), Options{})
	if err != nil {
		t.Fatal(err)
	}
	r, err := l.Check()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, p := range r.Problems {
		got = append(got, fmt.Sprintf("%d %s %.12s", p.Line, p.Column, p.Value))
	}
	want := []string{"1 1 Pinn", "3 key 8.96529E+19", "4 key a-1", "5 key ", "6 key a\x00b", "7 blocked perhaps", "8 cluster #REF!", "9  stray",
		"10 key xxxxxxxxxxxx", "11 key a-5\ufffd"}
	if diff := cmp.Diff(want, got); diff != "" || r.Devices != 2 || r.Rejected != 9 || r.More != 0 {
		t.Errorf("%d devices, %d rejected, %d more\n%s", r.Devices, r.Rejected, r.More, diff)
	}
}

func TestProblemsOfObjects(t *testing.T) {
	l, err := Open(strings.NewReader(`{"key":"a"}
{"key":" "}
{"key":"b","klaster":"west"}
{"key":"c"} {"key":"d"}
nonsense

{"key":"a","blocked":true}
`), Options{})
	if err != nil {
		t.Fatal(err)
	}
	r, err := l.Check()
	if err != nil {
		t.Fatal(err)
	}
	var lines []int
	for _, p := range r.Problems {
		lines = append(lines, p.Line)
	}
	if !slices.Equal(lines, []int{2, 3, 4, 5}) || r.Devices != 2 || r.Rejected != 4 {
		t.Errorf("%+v", r)
	}
}

func TestProblemsAreCounted(t *testing.T) {
	l, err := Open(strings.NewReader("key,cluster\nsame,west\n"+strings.Repeat("same,east\n", 999)), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := l.Check(); err != nil || len(r.Problems) != maxProblems || r.More != 999-maxProblems || r.Devices != 1 || r.Rejected != 999 {
		t.Errorf("%d problems and %d more, %d devices, %d rejected, %v", len(r.Problems), r.More, r.Devices, r.Rejected, err)
	}
}

// Objects has each device in its line, leaves out what Check rejected, and tells an end that came too early.
func TestObjects(t *testing.T) {
	for text, want := range map[string]string{
		"title\nkey,blocked\na,true\n\nb,\na,false\nc,perhaps\nd,\n": "\n\n{\"key\":\"a\",\"blocked\":true}\n\n{\"key\":\"b\"}\n\n\n{\"key\":\"d\"}\n",
		"{\"key\":\"a\"}\r\n\r\n{\"key\": \"a\"}":                    "{\"key\":\"a\"}\n\n{\"key\": \"a\"}",
		"{\"key\":\"a\"}\nnonsense\n{\"key\":\"b\"}\n":               "{\"key\":\"a\"}\n\n{\"key\":\"b\"}\n",
	} {
		l, err := Open(strings.NewReader(text), Options{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := l.Check(); err != nil {
			t.Fatal(err)
		}
		o := l.Objects()
		got, err := io.ReadAll(o)
		if err != nil || o.Err() != nil || string(got) != want {
			t.Errorf("%q\ngot  %q\nwant %q\n%v, %v", text, got, want, err, o.Err())
		}
		_ = o.Close()
	}
	l, err := Open(strings.NewReader("key\na\n\""+strings.Repeat("b\n", maxRecord)), Options{})
	if err != nil {
		t.Fatal(err)
	}
	o := l.Objects()
	defer o.Close()
	if got, err := io.ReadAll(o); err != nil || string(got) != "\n{\"key\":\"a\"}\n" || o.Err() == nil || !strings.Contains(o.Err().Error(), "line 3") {
		t.Errorf("%q, %v, %v", got, err, o.Err())
	}
}

// A selection may be a plain list of keys. A table without a header is not one.
func TestKeysOnly(t *testing.T) {
	l, err := Open(strings.NewReader("meter-1\r\n\r\n 000417 \r\nlock 93\r\n"), Options{KeysOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	got := map[int]string{}
	for row := range l.Rows() {
		got[row.Line] = row.Device.Key
	}
	if diff := cmp.Diff(map[int]string{1: "meter-1", 3: "000417", 4: "lock 93"}, got); diff != "" {
		t.Error(diff)
	}
	for _, table := range []string{"meter-1,west\nmeter-2,east\n", "meter-1;west\nmeter-2;east\n", "meter-1\twest\n"} {
		l, err := Open(strings.NewReader(table), Options{KeysOnly: true})
		if err == nil {
			var r *Report
			if r, err = l.Check(); err == nil && r.Rejected > 0 {
				continue
			}
		}
		if err == nil {
			t.Errorf("%q is taken for keys", table)
		}
	}
}

func TestNoList(t *testing.T) {
	for text, want := range map[string]string{
		"PK\x03\x04rest":               "workbook",
		"\x1f\x8b\x08rest":             "compressed",
		"meter-1,west\nmeter-2,east\n": "no row names a column key",
		"\n \n,,\n":                    "no row names a column key",
		"key\n\"" + strings.Repeat("x\n", maxRecord): "quote",
	} {
		l, err := Open(strings.NewReader(text), Options{})
		if err == nil {
			_, err = l.Check()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: %v", text, err)
		}
	}
	if l, err := Open(bytes.NewReader(nil), Options{}); err != nil {
		t.Errorf("an empty list: %v", err)
	} else if r, err := l.Check(); err != nil || r.Devices != 0 {
		t.Errorf("an empty list: %+v, %v", r, err)
	}
}

// Any input ends without a panic, and a row that is taken has a key that gateways take.
func FuzzList(f *testing.F) {
	f.Add([]byte(plain))
	f.Add([]byte(`{"data":[{"clientid":"a"},7]}`))
	f.Add([]byte("DeviceId  On\n--------  --\na-1       1\n"))
	f.Add([]byte("sep=;\nkey;cluster\n\"a;b\n"))
	f.Add([]byte("{\"key\":\"a\"}\r{"))
	f.Add([]byte("\xff\xfek\x00e\x00y\x00\n\x00a\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		l, err := Open(bytes.NewReader(data), Options{})
		if err != nil {
			return
		}
		for row, err := range l.Rows() {
			if err != nil {
				return
			}
			if len(row.Problems) == 0 && checkKey(row.Device.Key) != "" {
				t.Errorf("line %d: key %q is taken", row.Line, row.Device.Key)
			}
		}
	})
}

func TestUnknownClusters(t *testing.T) {
	for _, text := range []string{"key,cluster\na,west\nb,West\nc,nort\nd,\n", "{\"key\":\"a\",\"cluster\":\"west\"}\n\n{\"key\":\"b\",\"cluster\":\"WEST\"}\n{\"key\":\"c\",\"cluster\":\"nort\"}\n"} {
		l, err := Open(strings.NewReader(text), Options{Clusters: []string{"east", "west"}})
		if err != nil {
			t.Fatal(err)
		}
		r, err := l.Check()
		want := []client.ListProblem{{Line: 4, Column: "cluster", Value: "nort", Message: "there is no such cluster"}}
		if diff := cmp.Diff(want, r.Problems); err != nil || diff != "" {
			t.Errorf("%v\n%s", err, diff)
		}
		out, err := io.ReadAll(l.Objects())
		if got := strings.Fields(string(out)); err != nil || len(got) < 2 || got[1] != `{"key":"b","cluster":"west"}` || strings.Contains(string(out), "nort") {
			t.Errorf("%v, %s", err, out)
		}
	}
}

func TestJSONOfAnotherForm(t *testing.T) {
	l, err := Open(strings.NewReader("{\n  \"key\": \"a\"\n}\n"), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := l.Check(); err != nil || len(r.Problems) == 0 || !strings.Contains(r.Problems[0].Message, "write each device in one line") {
		t.Errorf("an object of several lines: %+v, %v", r, err)
	}
}
