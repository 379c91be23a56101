package api_test

import (
	"context"
	"testing"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// storedSessions notes what is deleted.
type storedSessions struct{ deleted []string }

func (s *storedSessions) ForDevice(c *fsm.Cluster, _ fsm.DeviceKey) api.StoredSessions {
	if c.Spec.Driver != fsm.DriverEMQX {
		return nil
	}
	return s
}

func (s *storedSessions) DeleteStored(_ context.Context, c *fsm.Cluster, clientID string) client.StoredSession {
	s.deleted = append(s.deleted, string(c.Name)+"/"+clientID)
	return client.StoredSession{Cluster: string(c.Name), ClientID: clientID, Outcome: client.StoredSessionDeleted}
}

func TestDeleteStoredSession(t *testing.T) {
	stored := &storedSessions{}
	g, ctx := newRig(t, func(o *api.Options) { o.StoredSessions = stored }), t.Context()
	g.west(t)
	spec := fsm.DefaultSpec()
	spec.ManagementURLs = []string{"http://10.0.0.1:18083"}
	g.must(t, &fsm.PutCluster{Name: "old", Spec: spec})
	here, there := client.Session{Key: "d/1", ClientID: "d-1", Cluster: "west"}, client.Session{Key: "d/1", ClientID: "d-1", Cluster: "old"}
	other := here
	other.ClientID = "d-2"
	c := g.client(t, "")
	for _, tt := range []struct {
		name, cluster string
		live          []client.Session
		status        int
		code          string
	}{
		{"not connected", "old", nil, 409, client.CodeInUse},
		{"still there", "old", []client.Session{there}, 409, client.CodeInUse},
		{"on both", "old", []client.Session{here, there}, 409, client.CodeInUse},
		{"two devices with one key", "old", []client.Session{here, other}, 409, client.CodeInUse},
		{"not EMQX", "west", []client.Session{there}, 422, client.CodeInvalid},
		{"no such cluster", "none", []client.Session{here}, 404, client.CodeNotFound},
	} {
		g.sessions.page = client.SessionPage{Items: tt.live}
		_, err := c.DeleteStoredSession(ctx, "d/1", tt.cluster)
		if p, ok := err.(*client.Problem); !ok || p.Status != tt.status || p.Code != tt.code {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
	g.sessions.page = client.SessionPage{Items: []client.Session{here}}
	res, err := c.DeleteStoredSession(ctx, "d/1", "old")
	if err != nil || res.Outcome != client.StoredSessionDeleted || len(stored.deleted) != 1 || stored.deleted[0] != "old/d-1" {
		t.Errorf("%+v, %v, deleted %v", res, err, stored.deleted)
	}
	name := fsm.ClusterName("old")
	g.must(t, &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "d/1", Cluster: &name}}})
	if _, err := c.DeleteStoredSession(ctx, "d/1", "old"); err == nil || len(stored.deleted) != 1 {
		t.Errorf("the device belongs there: %v", err)
	}
}
