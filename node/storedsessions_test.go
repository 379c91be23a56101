package node

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestOwnerOfAStoredSession asks about the session of the client "c", at a cluster where one other device is recorded.
func TestOwnerOfAStoredSession(t *testing.T) {
	for _, tc := range []struct {
		identity   string
		key, other fsm.DeviceKey
		username   string // of the session
		own        bool
	}{
		{"{client_id}", "c", "d", "an old token", true},
		{"{username}", "ana", "bob", "ana", true},
		{"{username}", "ana", "bob", "bob", false},
		{"{username}/{client_id}", "ana/c", "bob/c", "ana", true},
		{"{username}/{client_id}", "ana/c", "/c", "", false},
		{"{username}/{client_id}", "/c", "bob/c", "bob", false},
		{"{certificate_cn}/{client_id}", "a/c", "b/d", "", true},
		{"{certificate_cn}/{client_id}", "a/c", "b/c", "", false},
		{"{certificate_cn}/{username}", "a/ana", "b/bob", "a", true},
		{"{client_id}/{password_hmac}", "c/11", "c/22", "", false},
		{"{certificate_cn}", "a", "b", "", true},
		{"{certificate_cn}", "a", "c", "", false},
		{"{certificate_cn}", "a", "b", "b", false},
	} {
		tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
		tb.Write(&fsm.PutSettings{Identity: &tc.identity})
		tb.AddCluster("west", 1)
		tb.Assign(tc.other, "west")
		west, stored := tb.Topology().Cluster("west").ID, &driver.Client{Username: tc.username}
		err := storedSessions{tables: tb.Tables}.checkOwner(t.Context(), west, tc.key, "c", stored)
		if (err == nil) != tc.own {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
