package channel

import (
	"cmp"
	"context"
	"maps"
	"net/http/httptrace"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const (
	// ownNodeWait limits connecting to the API of the device's node. A firewall may admit only the configured URLs.
	ownNodeWait = time.Second
	avoidTime   = 30 * time.Second

	detailNoPublisher = "this gateway cannot publish through this kind of channel"
)

// publishByDriver publishes through the driver that the channel names. A static cluster may use EMQX, for example.
//
// The node of a connected device comes first. It can deliver even if the cluster has split and discovery has not
// noticed yet.
func (c *Commander) publishByDriver(ctx context.Context, t Target, m driver.Message) driver.Result {
	spec, own := c.makePublisherSpec(t.Cluster), ""
	if t.Cluster.Spec.Channel.URL == "" {
		own = c.findOwnURL(t)
	}
	if _, err := driver.ReadCredential(spec.Credential); err != nil {
		return driver.Reject("the channel's credential is not usable: " + err.Error())
	}
	if own == "" || slices.Equal(spec.ManagementURLs, []string{own}) {
		return c.publishWithSpec(ctx, spec, t, m)
	}
	atOwn := spec
	atOwn.ManagementURLs = []string{own}
	hurried, cancel := limitConnecting(ctx, c.ownNodeWait)
	defer cancel()
	if r := c.publishWithSpec(hurried, atOwn, t, m); r.Outcome != driver.Rejected {
		return r
	}
	others := slices.DeleteFunc(slices.Clone(spec.ManagementURLs), func(url string) bool { return url == own })
	spec.ManagementURLs = append(others, own)
	r := c.publishWithSpec(ctx, spec, t, m)
	if r.Outcome != driver.Rejected { // so the message was not at fault
		c.avoided.add(own)
	}
	return r
}

// makePublisherSpec returns a spec that has the channel's URL and credential as its management settings.
func (c *Commander) makePublisherSpec(cluster *fsm.Cluster) fsm.ClusterSpec {
	spec, channel := c.http.SpecOf(cluster), cluster.Spec.Channel
	if channel.URL != "" { // another server, which must not get the management credential
		spec.ManagementURLs, spec.ManagementCA, spec.Credential = []string{channel.URL}, channel.CA, ""
	}
	spec.Driver, spec.Credential = channel.Kind, cmp.Or(channel.Credential, spec.Credential)
	return spec
}

func (c *Commander) publishWithSpec(ctx context.Context, s fsm.ClusterSpec, t Target, m driver.Message) driver.Result {
	publisher, ok := c.drivers.NewDriver(s, c.http).(driver.Publisher)
	if !ok {
		return driver.Reject(detailNoPublisher)
	}
	var mountpoint string
	var missing bool
	if api, ok := publisher.(driver.MountpointReader); ok {
		mountpoint, missing = c.findMountpoint(ctx, api, t)
	}
	if c.endsWithinMountpoint(t, mountpoint) {
		m.Topic = mountpoint + m.Topic
	} else {
		m.Topic = mountTopic(m.Topic, mountpoint) // not the response topic: the broker mounts what the device publishes
	}
	r, clients := publisher.Publish(ctx, m)
	if r = resultForDevice(ctx, clients, t, m.Topic, r); missing && r.Outcome != driver.Rejected {
		r.Detail = detailUnmounted + r.Detail
	}
	return r
}

// findOwnURL returns the management URL of the node that the device is connected to, if that is worth a try.
func (c *Commander) findOwnURL(t Target) string {
	if t.Presence == Connected {
		if url := driver.NodeURL(t.Cluster, t.Node); !c.avoided.contains(url) && !c.http.Unreachable(url) {
			return url
		}
	}
	return ""
}

// confirmByDriver checks the result of an MQTT publish against the device's session, if the cluster's driver can read it.
// The channel works without the management API, so one that hangs is left alone for a while.
func (c *Commander) confirmByDriver(ctx context.Context, t Target, topic string, r driver.Result) driver.Result {
	spec := c.http.SpecOf(t.Cluster)
	api, ok := c.drivers.NewDriver(spec, c.http).(driver.ClientLookup)
	if !ok || len(spec.ManagementURLs) == 0 || c.avoided.contains(spec.ManagementURLs[0]) {
		return resultForDevice(ctx, nil, t, topic, r)
	}
	begun := time.Now()
	r = resultForDevice(ctx, api, t, topic, r)
	if time.Since(begun) >= presenceWait {
		c.avoided.add(spec.ManagementURLs[0])
	}
	return r
}

// limitConnecting returns a context that ends if no HTTP request has got a connection within the limit.
func limitConnecting(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(limit, cancel)
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { timer.Stop() }}
	return httptrace.WithClientTrace(ctx, trace), cancel
}

// avoidedServers are management URLs that have failed within avoidTime.
type avoidedServers struct {
	mu    sync.Mutex
	since map[string]time.Time
}

func (a *avoidedServers) add(url string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.since == nil {
		a.since = map[string]time.Time{}
	}
	maps.DeleteFunc(a.since, func(_ string, at time.Time) bool { return time.Since(at) >= avoidTime })
	a.since[url] = time.Now()
}

func (a *avoidedServers) contains(url string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Since(a.since[url]) < avoidTime
}
