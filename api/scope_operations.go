package api

import (
	"context"
	"net/http"

	"github.com/turnout-mqtt/turnout/api/client"
)

// findLimitedHandler lists all that a caller may use who is limited to clusters. It returns the handler for such
// callers, or nil: any other operation is refused, also one that is added later.
func (a *API) findLimitedHandler(operation string, usual any) any {
	switch operation {
	case "get-token", "trace-device": // these read the scope themselves
		return usual
	case "list-devices":
		return a.listOwnDevices
	case "get-device":
		return a.getOwnDevice
	case "patch-device":
		return a.blockOwnDevice
	case "explain-route":
		return a.explainOwnRoute
	case "send-command":
		return a.sendOwnCommand
	case "list-sessions":
		return a.listOwnSessions
	case "find-session":
		return a.findOwnSessions
	case "close-device-session":
		return a.closeOwnSessions
	case "find-presence":
		return a.findOwnPresence
	case "list-connections":
		return a.listOwnConnections
	}
	return nil
}

func refuseLimited(what string) *problem {
	return newProblem(http.StatusForbidden, client.CodeForbidden, "your access is limited to clusters, so you cannot "+what)
}

// checkClusterParam refuses a foreign cluster in the words of API.filter for a missing one.
func checkClusterParam(ctx context.Context, cluster string) *problem {
	if cluster != "" && !scopeFrom(ctx).allows(cluster) {
		return unprocessable("query.cluster", "no such cluster")
	}
	return nil
}
