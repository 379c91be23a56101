package api

import (
	"context"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

type oneBackend struct{ Applications }

func (oneBackend) ListApplications(context.Context, string) client.ApplicationList {
	return client.ApplicationList{Items: []client.Application{{ClientID: "erp", User: "backend"}}}
}

func TestKeysOfApplications(t *testing.T) {
	a := &API{opts: Options{Applications: oneBackend{}}}
	for key, want := range map[fsm.DeviceKey]bool{"erp": true, "backend": true, "backend:erp": true, "waterpump": false} {
		if got := a.mayNameApplication(t.Context(), key); got != want {
			t.Errorf("%s: %t", key, got)
		}
	}
}

func TestForeignDestinationIsHidden(t *testing.T) {
	for text, want := range map[string]string{
		"reassigned to the cluster east by move 1":      "reassigned to another cluster",
		"reassigned to the node e1 of the cluster east": "reassigned to another cluster",
		"reassigned to the node w2 of the cluster west": "reassigned to the node w2 of the cluster west",
	} {
		if got := (scope{"west"}).hideDestination(text); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
