package route

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestPartsOfValues(t *testing.T) {
	for _, c := range []struct{ template, clientID, key string }{
		{`{client_id before "|"}`, "meter-7|ts=1712|", "meter-7"},
		{`{client_id before "|"}`, "meter-7|" + strings.Repeat("\xff", 300), "meter-7"},
		{`{client_id before "|"}`, "meter-7", "meter-7"},
		{`{client_id before "|"}`, "|ts=1", "|ts=1"},
		{`{client_id after "@@@"}`, "meter-7", "meter-7"},
		{`{client_id after "/" after "/" before " "}`, "d/plant/meter-7 12", "meter-7"},
		{`{username after "@"}/{client_id before "|"}`, "a/b|1", "acme/a%2Fb"},
		{`{certificate_cn before "."}`, "x", "pump-1"},
	} {
		id, err := ParseIdentity(c.template)
		if err != nil {
			t.Fatal(err)
		}
		connect := &mqtt.Connect{ClientID: []byte(c.clientID), Username: []byte("ana@acme"), HasUsername: true}
		key, err := id.Key(nil, connect, Certificate{CommonName: "pump-1.example"}, nil)
		if string(key) != c.key || err != nil || fsm.IdentitySlashes(c.template) != strings.Count(c.key, "/") {
			t.Errorf("%s of %q: %q, %v", c.template, c.clientID, key, err)
		}
		if p, ok := id.Parts(fsm.DeviceKey(key)); !ok || p != (Parts{}) {
			t.Errorf("%s: a part counts as the whole value: %+v, %v", c.template, p, ok)
		}
		if level := fsm.FeaturesOf(&fsm.PutSettings{Identity: &c.template}); level != fsm.FeaturesFourth {
			t.Errorf("%s reaches gateways of level %d", c.template, level)
		}
	}
	for _, template := range []string{
		`{client_id before |}`, `{client_id before ""}`, `{client_id until "|"}`, `{client_id before "}"}`, `{client_id }`,
		`{password_hmac before "|"}`, `{client_id before "|"}/{client_id}`, `{client_id before "§"}`,
	} {
		if _, err := ParseIdentity(template); err == nil {
			t.Errorf("%s is accepted", template)
		}
	}
}

func TestChangingSuffixIsNoOtherTenant(t *testing.T) {
	id, err := ParseIdentity(`{client_id before "|"}`)
	if err != nil {
		t.Fatal(err)
	}
	v := &View{Topology: fsm.New().Topology(), Identity: id}
	findTenant := func(clientID, username string) fsm.Tenant {
		var f Facts
		f.set(factKey, "meter-7", true)
		f.set(factClientID, clientID, true)
		f.set(factUsername, username, true)
		return v.FindTenant(&Request{Facts: &f})
	}
	first := findTenant("meter-7|1", "ana")
	if first != findTenant("meter-7|2", "ana") || first != findTenant("meter-7", "ana") {
		t.Error("the suffix changes the fingerprint")
	}
	if first == findTenant("meter-7|1", "bob") {
		t.Error("another user has the same fingerprint")
	}
}
