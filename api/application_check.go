package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// maxCheckedSessions bounds the check of a key that many clients share.
const maxCheckedSessions = 16

type getApplicationInput struct {
	ApplicationPath
	Device string `query:"device" maxLength:"256" doc:"Check whether the application hears the broker of this device"`
	Topic  string `query:"topic" maxLength:"4096" pattern:"^[^+#]*$" patternDescription:"a topic without wildcards" doc:"Check whether it has a filter for this topic"`
}

func newCheck(result, format string, args ...any) client.ApplicationCheck {
	return client.ApplicationCheck{Result: result, Detail: fmt.Sprintf(format, args...)}
}

// addChecks says whether a message of a device would reach an application now.
func (a *API) addChecks(ctx context.Context, x *client.Application, in *getApplicationInput) {
	if in.Device == "" && in.Topic == "" {
		return
	}
	switch {
	case x.State == "unknown":
		x.Checks = append(x.Checks, newCheck("unknown", "the application's gateway did not answer"))
	case x.Connection == nil:
		x.Checks = append(x.Checks, checkAbsentApplication(x, a.describeLastRefusal(ctx, x)))
	case !x.Persistent:
		const text = "its session is clean, so it has missed what was published before it connected at %s"
		x.Checks = append(x.Checks, newCheck("unknown", text, x.Connection.Since.UTC().Format(time.RFC3339)))
	}
	if in.Topic != "" {
		x.Checks = append(x.Checks, checkApplicationTopic(x, in.Topic))
	}
	if in.Device != "" {
		x.Checks = append(x.Checks, a.checkApplicationDevice(ctx, x, fsm.DeviceKey(in.Device))...)
	}
}

func checkAbsentApplication(x *client.Application, refusal string) client.ApplicationCheck {
	if x.Persistent && refusal == "" {
		return newCheck("unknown", "the application is not connected; brokers that have its session queue messages "+
			"with QoS 1 or 2 for it, up to their limits")
	}
	return newCheck("failed", "the application is not connected%s", refusal)
}

func checkOfflineDevice(d *fsm.Device) client.ApplicationCheck {
	switch {
	case d.Blocked:
		return newCheck("failed", "the device is blocked")
	case d.Cluster == 0:
		return newCheck("failed", "the device is not connected, and has no recorded home; check its key and its log")
	}
	return newCheck("unknown", "the device is offline, which is normal if it sleeps; its log says when it was connected")
}

// describeLastRefusal returns a clause about the application's last refused CONNECT, or "" if none is known.
func (a *API) describeLastRefusal(ctx context.Context, x *client.Application) string {
	q := listConnectionsInput{ConnectionParams: ConnectionParams{ClientID: x.ClientID, Event: "refused"}, Limit: maxCheckedSessions}
	if found, err := a.listConnections(ctx, &q); err == nil {
		for _, c := range found.Body.Items {
			if c.Listener == x.Listener {
				return fmt.Sprintf("; at %s %s", c.Last.UTC().Format(time.RFC3339), c.Cause)
			}
		}
	}
	return ""
}

func checkApplicationTopic(x *client.Application, topic string) client.ApplicationCheck {
	for _, filter := range x.Filters {
		if fsm.FilterCovers(filter, topic) {
			return newCheck("ok", "the filter %s matches the topic", filter)
		}
	}
	for _, filter := range x.Filters {
		if p := strings.SplitN(filter, "/", 3); len(p) == 3 && p[0] == "$share" && fsm.FilterCovers(p[2], topic) {
			return newCheck("unknown", "%s matches the topic, but another member of the group may get the message", filter)
		}
	}
	if len(x.Filters) < x.FilterCount {
		return newCheck("unknown", "none of the first %d filters matches the topic", len(x.Filters))
	}
	return newCheck("failed", "no filter of the application matches the topic")
}

func (a *API) checkApplicationDevice(ctx context.Context, x *client.Application, key fsm.DeviceKey) (out []client.ApplicationCheck) {
	d, ok := a.tables.Device(key)
	live, err := a.opts.Sessions.ListSessions(ctx, SessionQuery{Key: key, Limit: maxCheckedSessions})
	if err != nil || live.Partial || live.NextCursor != "" {
		out = append(out, newCheck("unknown", "not all connections of the device could be checked"))
	} else if len(live.Items) == 0 {
		out = append(out, checkOfflineDevice(&d))
	}
	for _, s := range live.Items {
		out = append(out, checkApplicationLeg(x, s.Cluster, s.Node))
	}
	if d.Others.Shared() {
		out = append(out, newCheck("unknown", "several tenants use this key, and the one that you mean may be offline"))
	}
	if ok && d.Cluster != 0 && len(live.Items) == 0 {
		home := deviceJSON(a.tables.Topology(), d)
		out = append(out, checkApplicationLeg(x, home.Cluster, home.Binding))
	}
	return slices.Compact(out)
}

func checkApplicationLeg(x *client.Application, cluster string, node *client.NodeRef) client.ApplicationCheck {
	if len(x.Clusters) > 0 && !slices.Contains(x.Clusters, cluster) && !slices.Contains(x.Clusters, string(fsm.AllClusters)) {
		return newCheck("failed", "the device is in %s, which the listener %s does not list", cluster, x.Listener)
	}
	for _, leg := range x.Legs {
		switch {
		case leg.Name != cluster && leg.Name != cluster+"/"+node.String():
		case leg.Problem != "":
			return newCheck("failed", "the application misses the device's broker %s: %s", leg.Name, leg.Problem)
		case leg.Warning != "":
			return newCheck("unknown", "at the device's broker %s: %s", leg.Name, leg.Warning)
		case leg.Connected:
			return newCheck("ok", "the application is connected to the device's broker %s", leg.Name)
		}
	}
	return newCheck("unknown", "no connection of the application to the device's broker in %s is known", cluster)
}
