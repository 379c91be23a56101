package api_test

import (
	"net/http"
	"strings"
	"testing"
)

func TestTokenBesideLoginOfProxy(t *testing.T) {
	g := newRig(t, withTokens(t))
	for _, c := range []struct {
		own           []string
		authorization string
		answer        string
	}{
		{[]string{adminToken}, "Basic b3BzOmRvb3I=", `"index"`},
		{[]string{adminToken}, "Bearer of-the-proxy", `"index"`},
		{[]string{readToken}, "Bearer " + adminToken, `"forbidden"`},
		{[]string{"guess"}, "Bearer " + adminToken, `"unauthorized"`},
		{[]string{adminToken, adminToken}, "", `"unauthorized"`},
		{[]string{""}, "", `"unauthorized"`},
	} {
		header := http.Header{"Turnout-Token": c.own, "Authorization": {c.authorization}}
		status, _, body := g.do(t, call{method: "PUT", path: "/v1/policy", body: `{"policy":"refuse"}`, header: header})
		if status == http.StatusUnauthorized || !strings.Contains(body, c.answer) {
			t.Errorf("%v: %d %s", header, status, body)
		}
	}
}
