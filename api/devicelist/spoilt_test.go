package devicelist

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// rowsOf returns the keys that a list names, and what is wrong with the others.
func rowsOf(t *testing.T, text string, o Options) (keys []string, problems []client.ListProblem, err error) {
	t.Helper()
	l, err := Open(strings.NewReader(text), o)
	if err != nil {
		return nil, nil, err
	}
	r, err := l.Check()
	if err != nil {
		return nil, nil, err
	}
	for row := range l.Rows() {
		if len(row.Problems) == 0 {
			keys = append(keys, row.Device.Key)
		}
	}
	return keys, r.Problems, nil
}

// What a program has made of a key is a problem, unless a formula says that it is meant.
func TestSpoiltKeys(t *testing.T) {
	for cell, want := range map[string]string{
		"8.96529E+19": "shortened", "8.96529e+19": "shortened", "867530012345678.0": "decimal", "NULL": "empty value", "nan": "empty value",
		`\N`: "empty value", "'000417": "apostrophe", "pump\u200b-1": "invisible", "pump\u00ad1": "invisible", "pump\u20111": "hyphen",
		"# old pumps": "comment", "// old": "comment", "pump-1  west  assigned": "printed table", "'pump-1'": "quotation marks", "„pump-1“": "quotation marks", "ｐｕｍｐ－１": "wide", "pump-１": "wide",
	} {
		if keys, problems, err := rowsOf(t, "key\n"+cell+"\n", Options{}); err != nil || len(problems) != 1 || problems[0].Line != 2 || !strings.Contains(problems[0].Message, want) {
			t.Errorf("%q: %q, %v, %v", cell, keys, problems, err)
		}
		var out strings.Builder
		w, err := NewWriter(&out, 0)
		if err == nil {
			err = w.Write(client.DeviceLine{Key: cell})
		}
		if err == nil {
			err = w.Flush()
		}
		if keys, problems, again := rowsOf(t, out.String(), Options{}); err != nil || again != nil || len(keys) != 1 || keys[0] != cell {
			t.Errorf("%q does not come back: %q, %v, %v, %v", cell, keys, problems, err, again)
		}
	}
	for _, cell := range []string{"1e3", "5e-10", "10.0", "nullarbor", "'a", "rock'n'roll", "ポンプ－１", "17-Mar-2", "a # b", "0x1F", "2024-01-02", "sensor.0"} {
		if keys, problems, err := rowsOf(t, "key\n"+cell+"\n", Options{}); err != nil || len(keys) != 1 || keys[0] != cell {
			t.Errorf("%q: %q, %v, %v", cell, keys, problems, err)
		}
	}
}

// A spreadsheet keeps 15 digits of a number. One key that ends in zeros may be right, a list of them is not.
func TestRoundedKeys(t *testing.T) {
	rounded := "key,cluster\n89490200001234500000,west\n89490200001234600000,west\n"
	if _, _, err := rowsOf(t, rounded, Options{}); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("rounded: %v", err)
	}
	for _, text := range []string{rounded + "89490200001234567890,west\n", "key\n\"=\"\"89490200001234500000\"\"\"\n\"=\"\"89490200001234600000\"\"\"\n", "key\n8675300123456780\n", "{\"key\":\"89490200001234500000\"}\n{\"key\":\"89490200001234600000\"}\n"} {
		if keys, problems, err := rowsOf(t, text, Options{}); err != nil || len(problems) > 0 || len(keys) == 0 {
			t.Errorf("%q: %v, %v", text, problems, err)
		}
	}
}

// A spreadsheet writes the key 3-17 as a date, and numbers as its columns are set up. Where other keys of the list have the same form, all are meant.
func TestKeysInAnotherForm(t *testing.T) {
	for text, want := range map[string]string{
		"key\n4-31\n17-Mar\n":                     "line 3: keys such as 3-17 have become dates",
		"key\nMar-17\n":                           "dates",
		"key\n17. Mrz\nMai 17\n":                  "dates",
		"key\n17-Mar\n17-Foo\n":                   "",
		"key\n\"=\"\"17-Mar\"\"\"\n":              "",
		"{\"key\":\"17-Mar\"}\n":                  "",
		"key\n\"12,345\"\n417\n":                  "line 2: the keys are numbers with separators",
		"key\n867.530.012.345.678\n":              "separators",
		"key\n867\u202f530\u202f012\u202f345\n":   "separators",
		"key\n867'530'012\n":                      "separators",
		"key\n867.530.012\n012.345.678\n":         "",
		"key\n192.168.100.200\n192.168.100.201\n": "",
		"key\n10.101\n10.102\n":                   "",
	} {
		if keys, problems, err := rowsOf(t, text, Options{}); len(problems) > 0 || (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %q, %v, %v", text, keys, problems, err)
		}
	}
}

// A row that is separated otherwise than the header would be one long key.
func TestOtherSeparatorBelowHeader(t *testing.T) {
	for _, text := range []string{"key,cluster\nc,\na;west\n", "key;cluster\nc;\na,west\n", "key\nc\na;west\n"} {
		if keys, problems, err := rowsOf(t, text, Options{}); err != nil || len(problems) != 1 || problems[0].Line != 3 || !strings.Contains(problems[0].Message, "separated by") {
			t.Errorf("%q: %q, %v, %v", text, keys, problems, err)
		}
	}
	if keys, problems, err := rowsOf(t, "key\na;west\n", Options{Separator: ','}); err != nil || len(keys) != 1 || keys[0] != "a;west" {
		t.Errorf("with a named separator: %q, %v, %v", keys, problems, err)
	}
}

// The heading of a list without a column named key is no device.
func TestHeadingOfKeys(t *testing.T) {
	for _, first := range []string{"Device ID", "client_id", "cluster", "Serial No.", "IMEI", "Seriennummer", "keys"} {
		if keys, _, err := rowsOf(t, first+"\r\nmeter-1\r\n", Options{KeysOnly: true}); err == nil || !strings.Contains(err.Error(), "heading") {
			t.Errorf("%q: %q, %v", first, keys, err)
		}
	}
	if keys, _, err := rowsOf(t, "device-1\nmeter-1\n", Options{KeysOnly: true}); err != nil || len(keys) != 2 {
		t.Errorf("%q, %v", keys, err)
	}
}

// What a JSON decoder passes over is a problem.
func TestObjectsWithRepeatsAndNull(t *testing.T) {
	for text, want := range map[string]string{
		`{"key":"a","key":"b"}`: "key is there twice", `{"key":"a","Key":"b"}`: "key is there twice", `{"key":"a","cluster":null}`: "cluster is null", `{"key":"\ud800"}`: "U+FFFD",
	} {
		if keys, problems, err := rowsOf(t, text+"\n", Options{}); err != nil || len(problems) != 1 || !strings.Contains(problems[0].Message, want) {
			t.Errorf("%s: %q, %v, %v", text, keys, problems, err)
		}
	}
	if keys, problems, err := rowsOf(t, `{"Key": "a", "Cluster": "west"}`, Options{}); err != nil || len(keys) != 1 {
		t.Errorf("%q, %v, %v", keys, problems, err)
	}
}
