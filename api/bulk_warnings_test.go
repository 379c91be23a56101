package api_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestImportWarnings(t *testing.T) {
	g := newFleetRig(t)
	g.west(t)
	importLines := func(text string) client.ImportResult {
		res, err := g.client(t, "").ImportDevices(t.Context(), strings.NewReader(text), client.WriteOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	importLines(`{"key":"Zähler-A0"}` + "\n" + `{"key":"stolen","blocked":true}` + "\n" + `{"key":"found","blocked":true}`)
	for _, c := range []struct{ lines, want string }{
		{`{"key":"other"} {"key":"ZÄHLER-a0"}`, `2 key ZÄHLER-a0 the key differs from the recorded device "Zähler-A0"`},
		{`{"key":"Zähler-A0"} {"key":"Zahler-A0"}`, ""},
		{`{"key":"stolen","cluster":"west"}`, "stays blocked"},
		{`{"key":"stolen","blocked":true}`, ""},
		{`{"key":"found","cluster":"west"} {"key":"found","blocked":false}`, ""},
	} {
		got := importLines(strings.ReplaceAll(c.lines, " ", "\n")).Warnings
		if (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			text, _ := json.Marshal(got)
			t.Errorf("%s: %s", c.lines, text)
		}
	}
}
