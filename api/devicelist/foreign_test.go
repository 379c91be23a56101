package devicelist

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// importList returns what an import would send, as key>cluster, and everything that it would say.
func importList(t *testing.T, text string, o Options) (sent, said string) {
	t.Helper()
	o.Clusters = []string{"east", "west"}
	l, err := Open(strings.NewReader(text), o)
	if err != nil {
		return "", err.Error()
	}
	report, err := l.Check()
	if err != nil {
		return "", err.Error()
	}
	for _, p := range append(report.Problems, report.Warnings...) {
		said += fmt.Sprintf("line %d, %s: %s\n", p.Line, p.Value, p.Message)
	}
	objects := l.Objects()
	defer objects.Close()
	var devices []string
	for lines := json.NewDecoder(objects); lines.More(); {
		var d client.DeviceLine
		if err := lines.Decode(&d); err != nil {
			t.Fatal(err)
		}
		if d.Cluster != nil {
			d.Key += ">" + *d.Cluster
		}
		devices = append(devices, d.Key)
	}
	return strings.Join(devices, " "), said
}

func wantImport(t *testing.T, text string, o Options, wantSent, wantSaid string) {
	t.Helper()
	sent, said := importList(t, text, o)
	if sent != wantSent || !strings.Contains(said, wantSaid) || wantSaid == "" && said != "" ||
		strings.Contains(said, "s3cret") {
		t.Errorf("%.80q\nsent %.80q, want %.80q\nsaid %q, want %q", text, sent, wantSent, said, wantSaid)
	}
}

func TestTablesOfOtherSystems(t *testing.T) {
	for _, c := range []struct{ text, column, sent, said string }{
		{"thingName\na-1\n", "", "a-1", "thingName: the device keys"},
		{"Plant\nUser;Client ID;Cluster\nu;a-1;West\n", "", "a-1>west", `ignored columns: "User"`},
		{"Client ID,Serial\n1,2\n", "", "", `candidates: "Client ID", "Serial"`},
		{"Device ID,IMEI\n1,2\n", "", "", `candidates: "Device ID", "IMEI"`},
		{"name,type,token\na-1,t,s3cret\n", "", "", `candidates: "name"`},
		{"name,type,token\na-1,t,s3cret\n", "NAME", "a-1", `"type", "token"`},
		{"name,type\na-1,t\n", "nmae", "", `the list has "name", "type"`},
		{"name,token\na,1,s3cret\n", "name", "", "column 3, which has no name"},
		{"name,name\na,b\n", "name", "", "two columns"},
		{"Device ID,Key,Cluster\na-1,s3cret,west\n", "", "", "--key-column"},
		{"Device ID,Key,Cluster\na-1,s3cret,west\n", "device_id", "a-1>west", `"Key"`},
		{"x;a-1\ny;a-2\n", "2", "a-1 a-2", `"column 1"`},
		{"x;a-1\n", "3", "", "no column 3"},
		{"a|1,x\n", "1", "", "name the separator"},
		{"Plant 7\nserial\na-1\n", "1", "", "header"},
		{"a-1\ta-2\na-3\n", "*", "a-1 a-2 a-3", ""},
		{"DeviceId  On\n--------  --\nä 1       no\nfar-too-long  no\n", "", "ä 1", "line 4, : the row is not aligned"},
		{"THINGS\tarn:aws:iot:r:1:thing/a:1\ta:1\t1\nATTRIBUTES\tx\nNEXTTOKEN\ty\n", "", "a:1", "line 3, : the line is not"},
		{"Client(a,1, username=u, keepalive=60)\n", "", "a,1", "clientid"},
		{"$ emqx ctl clients list\nClient(a, username=u)\n", "", "a", "line 1, : the line is not a device as emqx"},
		{"Plant 7\n\nTHINGS\tarn:aws:iot:r:1:thing/a\ta\t1\n", "", "a", "line 1, : the line is not a device as aws"},
		{"THINGS;arn:aws:iot:r:1:thing/a;a;1\nATTRIBUTES;x\n;;;\nb\n", "", "a", "line 4, : the line is not"},
		{`"THINGS","arn:aws:iot:r:1:thing/a","a","1"`, "", "a", "thingName"},
		{"kind,arn,name,cluster\nTHINGS,arn:aws:iot:r:1:thing/a,b,west\n", "name", "b>west", `"kind", "arn"`},
	} {
		wantImport(t, c.text, Options{KeyColumn: c.column}, c.sent, c.said)
	}
	wantImport(t, "clientid\na-1\n", Options{Identity: func() string { return "{username}" }}, "", "candidates")
}

func TestJSONOfOtherSystems(t *testing.T) {
	for _, c := range []struct{ text, column, sent, said string }{
		{"[\n {\"key\": \"a\",\n  \"cluster\": \"west\"}\n]", "", "a>west", ""},
		{"[\n{\"key\":\"a\"},\n\n{\"key\":7}]", "", "a", `line 4, {"key":7}: the line is not a device: key must be text`},
		{`[{"key":"a","klaster":"west"}]`, "", "", "unknown field"},
		{`[{"key":"a","cluster":"west"},{"key":"a","cluster":"east"}]`, "", "a>west", "other values"},
		{`["a", 89652912345678901234, 1e3, null, ["b"]]`, "", "a 89652912345678901234", "line 3, 1e3"},
		{`{"things":[]}`, "", "", ""},
		{`{"errors":["denied"]}`, "", "", "no array of devices"},
		{`{"things":[{"thingName":"a"}],"nextToken":"x"}`, "", "a", "one page"},
		{`{"data":[{"clientid":"a","username":"u"}]} {"data":[{"clientid":"b"}]}`, "", "a b", `"username"`},
		{`{"data":[{"clientid":"a"}]} {"code":"BAD_TOKEN"}`, "", "", `must have the array "data"`},
		{`{"data":[{"clientid":"a"},{"password":"s3cret"}]}`, "", "a", "line 2, : the entry has no key"},
		{`{"data":[{"clientid":"a"}`, "", "", "cut off"},
		{`["a"]]`, "", "", "not valid JSON"},
		{`[{"clientid":"a","clientid":"b"}]`, "", "", "twice"},
		{`{"new":[{"key":"a"}],"old":[{"key":"b"}]}`, "", "", `"new", "old"`},
		{`{"name":"plant","devices":[{"name":"a"}]}`, "name", "", "several places"},
		{`{"r":{"all":[{"ids":{"device_id":"a"},"name":"n"}]}}`, "", "", `candidates: "ids.device_id", "name"`},
		{`{"r":{"all":[{"ids":{"device_id":"a"},"name":"n"}]}}`, "ids.device_id", "a", `"name"`},
		{`{"id":"a","eTag":"x","tags":["t"],"auth":{"key":"s3cret"}}` + "\n" + `{"id":"b"}`, "", "a b", "auth.key"},
		{`{"deviceId":"a","key":"s3cret"}`, "", "", "candidates"},
		{`[{"deviceId":"a","key":"s3cret"}]`, "", "", "--key-column"},
	} {
		wantImport(t, c.text, Options{KeyColumn: c.column}, c.sent, c.said)
	}
	for pad := range 3 { // one line that is longer than any buffer, which ends within a character
		text := strings.Repeat(" ", pad) + `{"note":"` + strings.Repeat("水", maxRecord) + `","devices":["水"]}`
		wantImport(t, text, Options{}, "水", "")
	}
	wantImport(t, `["`+strings.Repeat("x", 2*maxEntry)+`"]`, Options{}, "", "more than")
}

func TestClusterForAllRows(t *testing.T) {
	wantImport(t, `{"key":"a"}`, Options{Cluster: "West"}, "a>west", "")
	wantImport(t, "key,cluster\na,\nb,east\n", Options{Cluster: "west"}, "a>west b>east", "line 3, b: the row keeps")
	wantImport(t, "key\na\n", Options{Cluster: "north"}, "", `no cluster "north"`)
}
