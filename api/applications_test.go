package api

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// silentApplications has the application "known", and a running gateway that does not answer.
type silentApplications struct{ Applications }

func (silentApplications) ListApplications(context.Context, string) client.ApplicationList {
	return client.ApplicationList{Items: []client.Application{{ID: "known"}}, Coverage: client.Coverage{Partial: true}}
}

func (silentApplications) DisconnectEverywhere(context.Context, fsm.ApplicationID) []string {
	return []string{"b"}
}

func TestApplicationsWithSilentGateway(t *testing.T) {
	a := &API{tables: fsm.New(), opts: Options{Applications: silentApplications{}}}
	_, notListed := a.getApplication(t.Context(), &getApplicationInput{ApplicationPath: ApplicationPath{"other"}})
	_, unconfirmed := a.removeApplication(t.Context(), &removeApplicationInput{ApplicationPath: ApplicationPath{"known"}})
	for _, err := range []error{notListed, unconfirmed} {
		if p, ok := errors.AsType[*problem](err); !ok || p.GetStatus() != http.StatusServiceUnavailable {
			t.Errorf("got %v, want 503", err)
		}
	}
}
