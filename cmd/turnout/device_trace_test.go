package main

import "testing"

func TestDeviceTrace(t *testing.T) {
	const at = `{"time":"2030-05-01T12:00:00.25Z",`
	const stream = at + `"kind":"started","text":"waiting for packets"}

` + at + `"kind":"packet","gateway":"gw-1","remote":"192.0.2.7:4000","direction":"in","type":"PUBLISH","size":20,` +
		`"fields":[{"name":"topic","value":"a\n\u001b[2J qos=2"},{"name":"qos","value":"0"}],"payload":"G/8K"}
` + at + `"kind":"dropped","gateway":"gw-1","count":12}
` + at + `"kind":"gap","gateway":"gw-2","text":"the gateway does not answer"}
` + at + `"kind":"end","text":"the time is up"}
`
	g := newGateway(t, map[string][]answer{"GET /v1/devices/pump-7/trace": {{body: stream}}})
	args := []string{"device", "trace", "pump-7", "--payloads"}
	golden(t, "device_trace", transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
}
