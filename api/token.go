package api

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *API) registerToken() {
	register(a, RoleRead, get("get-token", "/v1/token", "Get name and role of the token that the request was sent with"),
		func(ctx context.Context, _ *struct{}) (*answer[client.Token], error) {
			info := infoFrom(ctx)
			return list(a.tables.Index(), client.Token{Name: info.token, Role: info.role.String(), Limits: describeLimits(info.grants)}), nil
		})
}

// describeLimits returns nil if the caller's highest role holds for the whole fleet.
func describeLimits(all grants) *client.TokenLimits {
	anywhere, everywhere := all.highestRoles()
	if anywhere == everywhere {
		return nil
	}
	listClusters := func(role Role) (names []string) {
		s, _ := all.scopeFor(role)
		for _, name := range s {
			names = append(names, string(name))
		}
		return names
	}
	out := &client.TokenLimits{Read: listClusters(RoleRead), Operate: listClusters(RoleOperate), Admin: listClusters(RoleAdmin)}
	if everywhere != RoleNone {
		out.FleetRole = everywhere.String()
	}
	return out
}
