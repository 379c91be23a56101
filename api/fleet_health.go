package api

import (
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
)

// FleetHealth gives one verdict on all gateways and broker clusters.
type FleetHealth interface {
	// JudgeFleet returns within seconds, whatever the gateways do.
	JudgeFleet(ctx context.Context) client.FleetHealth
}

func (a *API) registerFleetHealth() {
	register(a, RoleRead, get("get-fleet-health", "/v1/health", "Get the health of all gateways and clusters"),
		func(ctx context.Context, _ *struct{}) (*answer[client.FleetHealth], error) {
			if a.opts.FleetHealth == nil {
				return nil, ErrUnreachable
			}
			health := a.opts.FleetHealth.JudgeFleet(ctx)
			for _, g := range a.opts.Gateways.ListGateways() {
				if g.Warning != "" && !slices.Contains(health.Warnings, g.Warning) {
					health.Warnings = append(health.Warnings, g.Warning)
				}
			}
			return list(a.tables.Index(), health), nil
		})
}
