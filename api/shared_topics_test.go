package api_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestFiltersSurviveThePath(t *testing.T) {
	g := newRig(t)
	g.west(t)
	cl, ctx := g.client(t, ""), t.Context()
	for _, filter := range []string{"#", "+", "/", "a//b/", "devices/+/inbox", "..", "a/../b", "50%2F ü?x=1/#"} {
		res, err := cl.ShareTopic(ctx, filter, client.SharedTopicSpec{}, client.WriteOptions{})
		if err != nil || !slices.Equal(res.Clusters, []string{"west"}) || g.tables.Topology().SharedTopic(filter) == nil {
			t.Fatalf("share %q: %+v, %v", filter, res, err)
		}
		s, err := cl.SharedTopic(ctx, filter)
		if err != nil || s.Filter != filter || s.State != "unknown" || len(s.Members) != res.Brokers {
			t.Errorf("show %q: %+v, %v", filter, s, err)
		}
		if _, err := cl.UnshareTopic(ctx, filter, client.WriteOptions{}); err != nil {
			t.Errorf("unshare %q: %v", filter, err)
		}
	}
	if list, err := cl.SharedTopics(ctx); err != nil || len(list.Items) != 0 {
		t.Errorf("left: %+v, %v", list, err)
	}
}

func TestSharingAgainNeverWidens(t *testing.T) {
	g := newRig(t)
	g.west(t)
	for _, step := range []struct {
		body, cluster, credential string
		status                    int
	}{
		{`{"clusters":["west"],"credential":"env:SHARE"}`, "west", "env:SHARE", 200},
		{`{}`, "west", "env:SHARE", 200},
		{`{"clusters":[]}`, "west", "env:SHARE", 422},
		{`{"clusters":[""]}`, "west", "env:SHARE", 422},
		{`{"credential":"user:password"}`, "west", "env:SHARE", 422},
		{`{"credential":""}`, "west", "", 200},
		{`{"clusters":["*"]}`, "*", "", 200},
	} {
		status, _, body := g.do(t, call{method: "PUT", path: "/v1/shared-topics/a%2F%23", body: step.body})
		s := g.tables.Topology().SharedTopic("a/#")
		if status != step.status || len(s.Clusters) != 1 || string(s.Clusters[0]) != step.cluster || s.Credential != step.credential {
			t.Errorf("%s: %d %s; stored %+v", step.body, status, body, s)
		}
	}
}

func TestSharedTopicRefusals(t *testing.T) {
	g := newRig(t)
	g.west(t)
	for _, c := range []struct {
		call
		status int
	}{
		{call{method: "GET", path: "/v1/shared-topics/a"}, http.StatusNotFound},
		{call{method: "DELETE", path: "/v1/shared-topics/a"}, http.StatusNotFound},
		{call{method: "PUT", path: "/v1/shared-topics/a%23", body: `{}`}, http.StatusUnprocessableEntity},
	} {
		if status, _, body := g.do(t, c.call); status != c.status || !strings.Contains(body, `"path.filter"`) {
			t.Errorf("%s %s: %d %s", c.method, c.path, status, body)
		}
	}
}
