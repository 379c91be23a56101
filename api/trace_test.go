package api_test

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// quietTracer sends the clusters of its query as the only line. It has no room for the key "full".
type quietTracer struct{}

func (quietTracer) Trace(ctx context.Context, q api.TraceQuery) (<-chan []client.TraceLine, error) {
	if q.Key == "full" {
		return nil, errors.New("too many traces are running")
	}
	out, line := make(chan []client.TraceLine, 1), client.TraceLine{Kind: client.TraceStarted}
	for _, name := range q.Clusters {
		line.Cluster += string(name)
	}
	out <- []client.TraceLine{line}
	context.AfterFunc(ctx, func() { close(out) })
	return out, nil
}

func TestTraceRolesLimitsAndAudit(t *testing.T) {
	g := newRig(t, withTokens(t), func(o *api.Options) { o.Tracer = quietTracer{} })
	for i, c := range []struct {
		path, token string
		status      int
	}{
		{"a/trace", readToken, 403}, {"a/trace?payloads=true", operateToken, 403}, {"full/trace", adminToken, 503},
		{"a/trace?duration=61m", adminToken, 422}, {"a/trace?duration=0s", adminToken, 422},
		{"a/trace", operateToken, 200}, {"b/trace", operateToken, 200}, {"c/trace", operateToken, 200},
		{"d/trace", operateToken, 200}, {"e/trace", operateToken, 503}, {"a/trace?payloads=true", adminToken, 200},
	} {
		if got := g.follow(t, "/v1/devices/"+c.path, c.token).StatusCode; got != c.status {
			t.Errorf("request %d for %s: status %d, want %d", i, c.path, got, c.status)
		}
	}
	if log := g.log.String(); strings.Count(log, "trace_started") != 5 || strings.Count(log, "with_payloads") != 1 {
		t.Errorf("audit of running traces: %s", log)
	}
	g.EndTraces()
	await.True(t, "the audit of their ends", func() bool { return strings.Count(g.log.String(), "trace_ended") == 5 })
	body, _ := io.ReadAll(g.follow(t, "/v1/devices/a/trace?duration=1ms", operateToken).Body)
	if !strings.Contains(string(body), `"kind":"end"`) {
		t.Errorf("%s", body)
	}
}

func TestTraceEndsWithToken(t *testing.T) {
	t.Parallel()
	var file string
	g := newRig(t, withTokens(t), func(o *api.Options) { o.Tracer, file = quietTracer{}, o.Config.TokensFile })
	resp := g.follow(t, "/v1/devices/a/trace?payloads=true&duration=1m", adminToken)
	demoted := strings.ReplaceAll(tokensYAML(), "role: admin", "role: operate")
	if err := errors.Join(os.WriteFile(file, []byte(demoted), 0o600), g.Reload()); err != nil {
		t.Fatal(err)
	}
	if body, _ := io.ReadAll(resp.Body); strings.Contains(string(body), `"kind":"end"`) {
		t.Errorf("the trace outlived the role: %s", body)
	}
}

func TestTraceHasTheClustersOfItsToken(t *testing.T) {
	file := writeFile(t, "tokens", "- {name: ana, role: admin, clusters: [west], sha256: "+client.HashToken(adminToken)+"}")
	g := newRig(t, func(o *api.Options) { o.Tracer, o.Config.TokensFile = quietTracer{}, file })
	for _, payloads := range []string{"false", "true"} {
		body, _ := io.ReadAll(g.follow(t, "/v1/devices/a/trace?duration=1ms&payloads="+payloads, adminToken).Body)
		if !strings.Contains(string(body), `"cluster":"west"`) {
			t.Errorf("payloads=%s: %s", payloads, body)
		}
	}
}
