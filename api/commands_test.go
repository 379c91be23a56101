package api_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// heldCommander counts commands, and answers them once release is closed.
type heldCommander struct {
	sent    atomic.Int64
	release chan struct{}
}

func (c *heldCommander) Send(ctx context.Context, _ api.Target, _ api.Command) client.CommandResult {
	c.sent.Add(1)
	select {
	case <-c.release:
	case <-ctx.Done():
	}
	return client.CommandResult{Outcome: "accepted"}
}

func newCommandRig(t *testing.T) (*rig, *heldCommander) {
	c := &heldCommander{release: make(chan struct{})}
	g := newRig(t, func(o *api.Options) { o.Commander = c })
	g.west(t)
	g.do(t, call{method: "PUT", path: "/v1/devices/d", body: `{"cluster":"west"}`})
	return g, c
}

func TestThousandCommandsAtOnce(t *testing.T) {
	t.Parallel()
	g, c := newCommandRig(t)
	cl := g.client(t, "")
	var callers sync.WaitGroup
	defer callers.Wait()
	defer close(c.release)
	for i := range int64(1000) {
		callers.Go(func() {
			if _, err := cl.SendCommand(t.Context(), "d", client.Command{Payload: new("x")}); err != nil {
				t.Error(err)
			}
		})
		if i%100 == 99 { // on a busy machine, a flood of connections would be late with its headers
			await.True(t, "the commands so far", func() bool { return c.sent.Load() > i || t.Failed() })
		}
	}
	if _, err := cl.Device(t.Context(), "d"); err != nil {
		t.Errorf("another request meanwhile: %v", err)
	}
}

func TestWrongBatchSendsNothing(t *testing.T) {
	t.Parallel()
	g, c := newCommandRig(t)
	cl := g.client(t, "")
	close(c.release)
	post := func(body string) (int, string) {
		header := http.Header{"Content-Type": {"application/x-ndjson"}}
		status, _, answer := g.do(t, call{method: "POST", path: "/v1/devices:command", body: body, header: header})
		return status, answer
	}
	const command, device = `{"command":{"payload":"x"}`, "\n" + `{"key":"d"}` + "\n"
	for _, tc := range [][2]string{
		{"", "selects no devices"},
		{command + `,"prefix":""}`, "selects no devices"},
		{command + `,"prefx":"d"}`, "line.prefx"},
		{command + `,"cluster":"north"}`, "no such cluster"},
		{command + `,"prefix":"d"}` + device, "must not list"},
		{command + `,"rate":-1}` + device, "line.rate"},
		{command + "}" + device + `{"key":""}`, `"line":3`},
		{command + "}" + device + `{"key":"e`, `"line":3`},
		{command + "}" + device + `{"key":"e","payload_base64":"!"}`, "line.payload_base64"},
		{command + "}" + device + `{"key":"e","id":"\n"}`, "line.id"},
		{command + "}" + device + strings.Repeat("x", 3<<20), "too large"},
		{`{"command":{"payload":"x","wait_reply":"2m"}}` + device, "line.command.wait_reply"},
		{command + "}" + device + `{"key":"e","subtopic":"../f"}`, "line.subtopic"},
		{`{"command":{"payload":"x","subtopic":"#"}}` + device, "line.command.subtopic"},
		{`{"prefix":"d"}`, "exactly one of"},
		{"{}" + device, "exactly one of"},
	} {
		if status, answer := post(tc[0]); status/100 != 4 || !strings.Contains(answer, tc[1]) {
			t.Errorf("%.100s: %d %s", tc[0], status, answer)
		}
	}
	broken := errors.New("the list breaks off")
	list := func(yield func(client.BatchDevice, error) bool) {
		_ = yield(client.BatchDevice{Key: "d", Payload: new(strings.Repeat("x", 60<<10))}, nil) &&
			yield(client.BatchDevice{}, broken)
	}
	for e, err := range cl.SendCommands(t.Context(), client.CommandBatch{}, list) {
		if err == nil {
			t.Errorf("a list that breaks off: %+v", e)
		}
	}
	_, answer := post("\ufeff" + command + "}\r\n\r" + device + `{"key":"homeless"}`)
	if !strings.Contains(answer, `{"accepted":1,"rejected":1}`) || c.sent.Load() != 1 {
		t.Errorf("%d commands were sent; the only good batch got %s", c.sent.Load(), answer)
	}
}

func TestBatchOnStoppingGatewayNamesWhatWasSent(t *testing.T) {
	t.Parallel()
	g, c := newCommandRig(t)
	cl := g.client(t, "")
	list := func(yield func(client.BatchDevice, error) bool) {
		for i := 0; i < 10 && yield(client.BatchDevice{Key: "d", Payload: new("x")}, nil); i++ {
		}
	}
	var results int64
	var last error
	for e, err := range cl.SendCommands(t.Context(), client.CommandBatch{}, list) {
		if last = err; e.Result != nil {
			results++
		}
		if e.Start != nil {
			await.True(t, "the first command", func() bool { return c.sent.Load() == 1 })
			_ = g.Close(t.Context())
		}
	}
	if results != 1 || c.sent.Load() != 1 || last == nil || !strings.Contains(last.Error(), "stopping") {
		t.Errorf("%d results of %d commands, then %v", results, c.sent.Load(), last)
	}
}
