package assess

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Scripts assign devices by the thousand, and in an outage too. So those writes share one short question.
const (
	sharedWait = 300 * time.Millisecond
	sharedAge  = 2 * time.Second
)

type applicationCache struct {
	mu   sync.Mutex
	list client.ApplicationList
	at   time.Time
}

func (a *Assessor) listApplications(ctx context.Context, shared bool) client.ApplicationList {
	if !shared {
		return a.o.ListApplications(ctx)
	}
	c := &a.applications
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) > sharedAge {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sharedWait)
		defer cancel()
		c.list, c.at = a.o.ListApplications(ctx), time.Now()
	}
	return c.list
}

// application joins the record of an application with its connection. It has at least one of them.
type application struct {
	id       fsm.ApplicationID
	clusters []fsm.ClusterName
	record   *fsm.Application
	live     *client.Application
}

// joinApplications returns the applications that have not expired.
func joinApplications(topo *fsm.Topology, list client.ApplicationList) (all []application) {
	now := time.Now().UnixMilli()
	for _, record := range topo.Applications {
		if !record.Expired(now) {
			all = append(all, application{id: record.ID, clusters: record.Clusters, record: record})
		}
	}
	for i := range list.Items {
		live := &list.Items[i]
		if live.Connection == nil {
			continue
		}
		id := fsm.ApplicationID{Listener: live.Listener, User: live.User, ClientID: live.ClientID}
		at := slices.IndexFunc(all, func(a application) bool { return a.id == id })
		if at < 0 {
			at, all = len(all), append(all, application{id: id})
			for _, name := range live.Clusters {
				all[at].clusters = append(all[at].clusters, fsm.ClusterName(name))
			}
		}
		all[at].live = live
	}
	return all
}

func (a *application) asGroup() group { return groupOf(a.id.ClientID) }

// subscribes reports whether brokers queue messages for the application.
func (a *application) subscribes() bool { return a.record != nil && len(a.record.Filters) > 0 }

func (a *application) isInGroup() bool {
	return a.subscribes() && slices.ContainsFunc(a.record.Filters, func(f fsm.ApplicationFilter) bool {
		return strings.HasPrefix(f.Filter, "$share/")
	})
}

// hasQueueAt reports whether messages may wait for the application at a leg. Only a connection can prove that none do.
func (a *application) hasQueueAt(topo *fsm.Topology, leg fsm.Leg) bool {
	return a.record != nil && topo.MayQueue(a.record, leg) && (a.live == nil || slices.Contains(a.live.Behind, topo.LegName(leg)))
}

const connectOrRemove = `connect the application and let it catch up, or remove it with "turnout application remove"`

func (t *Tally) reportApplications(ctx context.Context) {
	forgotten, crossings := t.listForgottenLegs(), t.listCrossings()
	if t.AwaitsApplications { // a move waits for every node of its target
		for _, leg := range slices.Collect(maps.Keys(t.arrivals)) {
			for _, open := range listOpenLegs(t.after.topo.ClusterByID(leg.Cluster)) {
				t.arrivals[open] = true
			}
		}
	}
	replaced := t.listReplacedLegs()
	var list client.ApplicationList
	if len(forgotten)+len(replaced)+len(crossings)+len(t.opened) > 0 {
		list = t.assessor.listApplications(ctx, t.single && !t.DryRun)
		running := slices.DeleteFunc(slices.Clone(list.Missing), func(id string) bool {
			return !t.assessor.o.IsRunning(fsm.GatewayID(id))
		})
		t.report.addSilent(t.before.topo, running, "which applications are connected")
	}
	for _, a := range joinApplications(t.before.topo, list) {
		for _, leg := range forgotten {
			if a.hasQueueAt(t.before.topo, leg) && !t.keepsBroker(&a, leg) {
				t.report.add(t.wordForgottenQueue(&a, leg), a.asGroup())
			}
		}
		t.reportReplacedBrokers(&a, replaced)
		t.reportForgottenSessionNodes(&a)
		t.reportReach(&a, crossings)
		if a.subscribes() && !t.reportMissingLegs(&a) && a.record.Left != 0 && t.splitsQueue(&a) {
			t.report.add(ofApplications(applicationOrder, "after the absence of", "the messages of a moved device may arrive in another order",
				"connect the application first, if the order matters"), a.asGroup())
		}
	}
}

// wordForgottenQueue blocks unless the application is connected and cannot reach the broker. That is so after any stop.
func (t *Tally) wordForgottenQueue(a *application, leg fsm.Leg) wording {
	where := describePlace(t.before.topo, fsm.Place(leg))
	if a.live != nil && slices.Contains(a.live.Missing, t.before.topo.LegName(leg)) {
		return ofApplications(kind{applicationQueue.code, client.SeverityUnknown}, where+" does not serve",
			"now, so nobody knows whether messages wait there", "start the broker first, unless it was safe to stop")
	}
	w := ofApplications(applicationQueue, "messages for", fmt.Sprintf("may wait in %s, and will be lost", where), connectOrRemove)
	w.blocks = true
	return w
}

// reportReplacedBrokers reports the queues at legs that may lead elsewhere. The tables go on believing that such a leg
// has the subscriptions, because a new address usually is the same broker.
func (t *Tally) reportReplacedBrokers(a *application, replaced []fsm.Leg) {
	for _, leg := range replaced {
		if a.hasQueueAt(t.before.topo, leg) {
			t.report.add(ofApplications(brokerReplaced, "", fmt.Sprintf("will lose the messages that wait in %s, and miss new "+
				"ones until the next connection, if that is another broker afterwards",
				describePlace(t.before.topo, fsm.Place(leg))), connectOrRemove), a.asGroup())
		}
	}
}

// reportForgottenSessionNodes reports an absent application whose session ends with a removed node. A connected one
// moves to another node by itself.
func (t *Tally) reportForgottenSessionNodes(a *application) {
	if a.record == nil || a.record.Left == 0 {
		return
	}
	for _, l := range a.record.Legs {
		if at := (fsm.Place{Cluster: l.Leg.Cluster, Node: l.At}); a.record.HasQueue(&l) && t.forgetsSessionNode(at) {
			t.report.add(t.wordEndingSessions(applicationSession, "application", at), a.asGroup())
		}
	}
}

// reportReach reports the clusters that get devices which an application hears today, and would not hear there.
func (t *Tally) reportReach(a *application, crossings map[crossing]*group) {
	list := func(c fsm.ClusterName) string {
		return fmt.Sprintf("add %s to the clusters of the listener %.64q", c, a.id.Listener)
	}
	for c, devices := range crossings {
		switch {
		case !c.from.In(a.clusters):
		case !c.to.In(a.clusters):
			t.report.add(ofDevices(applicationReach, fmt.Sprintf("will be out of the reach of application %.64q in cluster %s%s",
				a.id.ClientID, c.to, c.when), list(c.to)), *devices)
		case a.record == nil && a.live.FilterCount > 0: // reportMissingLegs has those with a record
			for _, name := range a.live.Missing {
				if cluster, _, _ := strings.Cut(name, "/"); cluster == string(c.to) {
					t.report.add(ofDevices(applicationReach, fmt.Sprintf("will go to cluster %s%s, where application %.64q misses a broker",
						c.to, c.when, a.id.ClientID), `"turnout application show" says why`), *devices)
					break
				}
			}
		}
	}
	hearsNew := slices.ContainsFunc(t.before.topo.Clusters, func(c *fsm.Cluster) bool {
		return t.before.placesIn(c) && c.Name.In(a.clusters)
	})
	for _, c := range t.opened {
		if hearsNew && !c.In(a.clusters) {
			t.report.add(ofApplications(applicationReach, fmt.Sprintf("new devices in cluster %s will be out of the reach of", c), "",
				list(c)), a.asGroup())
		}
	}
}

// listForgottenLegs returns the legs that only the earlier topology has.
func (t *Tally) listForgottenLegs() []fsm.Leg {
	if t.before == t.after {
		return nil
	}
	all := []fsm.ClusterName{fsm.AllClusters}
	kept := t.after.topo.LegsOf(all)
	return slices.DeleteFunc(t.before.topo.LegsOf(all), func(leg fsm.Leg) bool { return slices.Contains(kept, leg) })
}

// keepsBroker reports whether an application reaches the broker of a forgotten leg through another leg.
func (t *Tally) keepsBroker(a *application, forgotten fsm.Leg) bool {
	return slices.ContainsFunc(t.after.topo.LegsOf(a.clusters), func(leg fsm.Leg) bool {
		return t.after.isSameBroker(fsm.Place(leg), t.before, fsm.Place(forgotten))
	})
}

// crossing is a change of cluster. when has the condition, if it has one.
type crossing struct {
	from, to fsm.ClusterName
	when     string
}

func (t *Tally) listCrossings() map[crossing]*group {
	crossings := map[crossing]*group{}
	add := func(c crossing, devices group) {
		if crossings[c] == nil {
			crossings[c] = &group{}
		}
		crossings[c].merge(devices)
	}
	for p, n := range t.paths {
		if from, to := t.nameBefore(p.was.Cluster), t.nameAfter(p.to.Cluster); n.relocates && from != to {
			add(crossing{from: from, to: to}, n.devices)
		}
	}
	for _, c := range t.listNewStandbys() {
		if devices := t.assessor.o.Tables.DevicesIn(c.ID); devices > 0 {
			add(crossing{c.Name, c.Spec.Standby, " while it is their standby"}, group{count: devices})
		}
	}
	return crossings
}

// reportMissingLegs reports the legs that get devices and lack the subscriptions of an application. A connected
// application subscribes at a new leg at once.
func (t *Tally) reportMissingLegs(a *application) (found bool) {
	for leg := range t.arrivals {
		state, existed := a.record.Leg(leg), slices.Contains(t.before.topo.LegsOf(a.clusters), leg)
		if !t.nameAfter(leg.Cluster).In(a.clusters) || state != nil && state.Subscribed ||
			!existed && (a.record.Left == 0 || t.isSubscribedAtBroker(a, leg)) {
			continue
		}
		where := describePlace(t.after.topo, fsm.Place(leg))
		w := ofApplications(applicationAway, "", fmt.Sprintf("will miss the messages of devices in %s, which lacks "+
			"the subscriptions", where), `connect the application first, or remove it with "turnout application remove"`)
		if t.AwaitsApplications {
			w = ofApplications(applicationAwaited, "the move would wait for the subscriptions of", "in "+where,
				"connect or remove the application; with --force, it misses messages instead")
		}
		if a.record.Left == 0 {
			w.remedy = `the application is connected, and "turnout application show" says why it misses this broker`
		}
		t.report.add(w, a.asGroup())
		found = true
	}
	return found
}

// isSubscribedAtBroker reports whether a new leg leads to a broker that has the subscriptions already.
func (t *Tally) isSubscribedAtBroker(a *application, leg fsm.Leg) bool {
	return slices.ContainsFunc(a.record.Legs, func(l fsm.ApplicationLeg) bool {
		return l.Subscribed && t.after.isSameBroker(fsm.Place(leg), t.before, fsm.Place(l.Leg))
	})
}

// splitsQueue reports whether two brokers would queue a device's messages for an application. No gateway can merge them.
func (t *Tally) splitsQueue(a *application) bool {
	for p, n := range t.paths {
		if n.relocates && t.nameBefore(p.was.Cluster).In(a.clusters) && t.nameAfter(p.to.Cluster).In(a.clusters) &&
			!t.after.isSameBroker(p.to.Place, t.before, p.was.Place) {
			return true
		}
	}
	return false
}

// reportRemovedApplication says what the removal of an application gives up. That is its purpose, so it never blocks.
func (t *Tally) reportRemovedApplication(ctx context.Context, id fsm.ApplicationID) {
	for _, a := range joinApplications(t.before.topo, t.assessor.listApplications(ctx, false)) {
		waits := func(leg fsm.Leg) bool { return a.hasQueueAt(t.before.topo, leg) }
		if a.id == id && slices.ContainsFunc(t.before.topo.LegsOf(a.clusters), waits) {
			t.report.add(ofApplications(applicationQueue, "messages for",
				"may wait at the brokers, and nobody else will get them",
				"connect the application first, and let it catch up"), a.asGroup())
		} else if a.id == id && a.live != nil && a.isInGroup() {
			t.report.add(ofApplications(applicationQueue, "the messages that are on their way to",
				"will be lost to the $share group",
				"let the application unsubscribe and finish its messages first"), a.asGroup())
		}
		// The removal itself reports what really stays.
		if predict := t.assessor.o.PredictRemoval; a.id == id && a.live == nil && t.DryRun && predict != nil {
			if f := predict(ctx, t.before.topo, a.record); f != nil {
				t.predicted = append(t.predicted, *f)
			}
		}
	}
}
