package api

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *API) registerAlarms() {
	register(a, RoleRead, get("list-alarms", "/v1/alarms", "Ask all gateways for the alarms that are on"),
		func(ctx context.Context, _ *struct{}) (*answer[client.AlarmList], error) {
			index := a.tables.Index()
			if a.opts.Alarms == nil {
				return list(index, client.AlarmList{Items: []client.GatewayAlarm{}}), nil
			}
			return list(index, a.opts.Alarms.ListAlarms(ctx)), nil
		})
}
