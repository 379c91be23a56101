//go:build integration && linux

package deploy

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// serveStatefulSet stands in for the API of Kubernetes, with a StatefulSet of three replicas. It returns a kubeconfig.
func serveStatefulSet(t *testing.T, ready int) string {
	t.Helper()
	const apps = `{"groupVersion": "apps/v1", "version": "v1"}`
	resources := func(group string, kinds ...string) string {
		for i, kind := range kinds {
			kinds[i] = fmt.Sprintf(`{"name": "%ss", "kind": %q, "namespaced": true}`, strings.ToLower(kind), kind)
		}
		return fmt.Sprintf(`{"groupVersion": %q, "resources": [%s]}`, group, strings.Join(kinds, ","))
	}
	answers := map[string]string{
		"/version":      `{"major": "1", "minor": "35", "gitVersion": "v1.35.0"}`,
		"/api":          `{"versions": ["v1"]}`,
		"/api/v1":       resources("v1", "Service"),
		"/apis":         `{"groups": [{"name": "apps", "versions": [` + apps + `], "preferredVersion": ` + apps + `}]}`,
		"/apis/apps/v1": resources("apps/v1", "StatefulSet"),
		"/apis/apps/v1/namespaces/iot/statefulsets/turnout": fmt.Sprintf(`{"apiVersion": "apps/v1",
			"kind": "StatefulSet", "spec": {"replicas": 3}, "status": {"readyReplicas": %d}}`, ready),
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, ok := answers[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, answer)
	}))
	t.Cleanup(server.Close)
	path := filepath.Join(t.TempDir(), "kubeconfig")
	writeText(t, path, fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: test,
  clusters: [{name: test, cluster: {server: %q}}], contexts: [{name: test, context: {cluster: test}}]}`, server.URL))
	return path
}

func TestChartRefusesUpdateWhileDegraded(t *testing.T) {
	t.Setenv("KUBECACHEDIR", t.TempDir())
	chart := t.TempDir() // with the StatefulSet alone, because the server knows no other kind
	for _, name := range []string{"Chart.yaml", "values.yaml", "templates/_helpers.tpl", "templates/statefulset.yaml"} {
		path := filepath.Join(chart, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		writeText(t, path, read(t, "deploy", "helm", "turnout", name))
	}
	for _, c := range []struct {
		ready   int
		values  string
		refused bool
	}{
		{3, "replicas=3", false},
		{3, "replicas=5", false},
		{2, "replicas=3", true},
		{2, "updateWhileDegraded=true", false},
		{0, "replicas=3", false}, // there is no quorum to lose
	} {
		out, err := run(bounded(t), "", helm(t), "template", "turnout", chart, "--is-upgrade", "--set", c.values,
			"--dry-run=server", "--disable-openapi-validation", "--kubeconfig", serveStatefulSet(t, c.ready), "-n", "iot")
		if (err != nil) != c.refused || c.refused && !strings.Contains(out, "only 2 of 3 gateways are ready") {
			t.Errorf("%+v: %v\n%.500s", c, err, out)
		}
	}
}

func TestChartLeavesTimeToWaitForTheQuorum(t *testing.T) {
	t.Parallel()
	for values, seconds := range map[string]int{
		"{}": 600, "shutdown: {quorumWaitSeconds: 0}": 0, "shutdown: {quorumWaitSeconds: null}": 600,
	} {
		o := renderRelease(t, "turnout", values)
		environ := podEnvironment(t, container(t, o), "turnout-0")
		if !slices.Contains(environ, fmt.Sprintf("GATEWAY_QUORUM_WAIT=%ds", seconds)) {
			t.Errorf("%s: %q", values, environ)
		}
		checkStop(t, load(t, only(t, o.configs).Data["turnout.yaml"], environ...), graceAfterWait(t, o))
	}
}
