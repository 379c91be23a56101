// Package adopt records the clients of a running broker cluster at their present nodes, so that gateways can be put in
// front of it without moving anybody.
//
// One call handles one page of the broker's list and keeps no state, so any gateway can take the next page. It writes
// the record that a CONNECT through a gateway would have left, and overrides nothing that an operator, a rule, a move
// or a gateway has decided.
package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// batchSize keeps a command with the longest keys within the size of a log entry.
const batchSize = fsm.MaxCommandBytes / (fsm.MaxKeyBytes + 16)

// Log is the replicated log.
type Log interface {
	// Propose returns once the local tables have applied the command.
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// Barrier returns once the local tables have all earlier writes.
	Barrier(ctx context.Context) (uint64, error)
}

// Adopter needs all of its fields. Any goroutine may use it.
type Adopter struct {
	Tables *fsm.Tables
	Log    Log
	// Lister returns nil for a cluster whose driver cannot list clients.
	Lister func(*fsm.Cluster) driver.ClientLister
	// Explain finds the routing rule that matches a client.
	Explain func(route.ExplainRequest) route.Explanation
	// ListApplications asks the gateways, because the tables lack the applications with a clean session.
	ListApplications func(context.Context) client.ApplicationList
}

// AdoptPage records one page of clients. The error is a *driver.Error, or that of a write.
func (a *Adopter) AdoptPage(ctx context.Context, c *fsm.Cluster, r client.AdoptRequest) (client.Adoption, error) {
	lister := a.Lister(c)
	if lister == nil {
		return client.Adoption{}, refuseCluster("the driver " + c.Spec.Driver + " cannot list clients; " + importHint)
	}
	if _, err := a.newPlan(c.ID); err != nil { // before the brokers do any work
		return client.Adoption{}, err
	}
	page, err := lister.ListClients(ctx, r.Cursor)
	switch {
	case errors.Is(err, driver.ErrCursor):
		return client.Adoption{}, fsm.NewError(fsm.CodeInvalid, "", "cursor %v", err)
	case err != nil:
		return client.Adoption{}, err
	case page.Next != "" && page.Next == r.Cursor:
		return client.Adoption{}, driver.BadAnswer("the list does not advance")
	}
	total := client.Adoption{Nodes: map[string]int{}, Skipped: []client.AdoptSkip{}}
	applications := a.findApplications(ctx, c.Name)
	for clients := range slices.Chunk(page.Clients, batchSize) {
		part, err := a.adoptBatch(ctx, c.ID, clients, applications, r.DryRun)
		if err != nil {
			return client.Adoption{}, err
		}
		total.Add(part)
	}
	total.NextCursor, total.Warnings = page.Next, page.Warnings
	if page.Next == "" {
		total.Warnings = warnOfSuspectNodes(total.Warnings, c.Nodes)
	}
	return total, nil
}

// warnOfSuspectNodes adds the nodes that the driver has not warned of. A node that the brokers no longer list is
// missing from their totals too, so only the stored members show the gap.
func warnOfSuspectNodes(warnings []string, nodes []fsm.Node) []string {
	for _, n := range nodes {
		subject := fmt.Sprintf("node %s ", n.Name)
		isNamed := slices.ContainsFunc(warnings, func(w string) bool { return strings.HasPrefix(w, subject) })
		if n.State == fsm.NodeSuspect && !isNamed {
			warnings = append(warnings, subject+"is suspect, so its sessions may be missing; adopt again when it is back")
		}
	}
	return warnings
}

const importHint = `"turnout device import" takes a list of devices`

func refuseCluster(why string) error { return fsm.NewError(fsm.CodeInvalid, "name", "%s", why) }

func (a *Adopter) newPlan(id fsm.ClusterID) (*plan, error) {
	topo := a.Tables.Topology()
	c, template := topo.ClusterByID(id), topo.Settings.Identity
	identity, err := route.ParseIdentity(template)
	switch {
	case c == nil:
		return nil, fsm.NewError(fsm.CodeNotFound, "name", "no such cluster")
	case err != nil:
		return nil, fsm.ErrNoLeader // the first leader writes the template
	case strings.Contains(template, "{password_hmac}"), strings.Contains(template, fsm.CommonNamePlaceholder):
		return nil, refuseCluster("device keys contain a password or a certificate, which brokers do not list; " + importHint)
	case c.Spec.NotSticky:
		return nil, refuseCluster("the cluster is not sticky, so recorded nodes would be ignored; set --sticky first")
	case len(c.Nodes) == 0:
		return nil, refuseCluster(`no node is discovered yet; see "turnout cluster show"`)
	}
	return &plan{
		Adopter: a, topo: topo, cluster: c, identity: identity, records: a.Tables.DevicesIn(id),
		seen: map[fsm.DeviceKey]bool{}, out: client.Adoption{Nodes: map[string]int{}},
	}, nil
}

// adoptBatch plans from fresh tables, writes, and counts what the tables hold afterwards.
func (a *Adopter) adoptBatch(
	ctx context.Context, id fsm.ClusterID, clients []driver.ListedClient, applications applicationSet, dryRun bool,
) (client.Adoption, error) {
	if _, err := a.Log.Barrier(ctx); err != nil {
		return client.Adoption{}, fsm.ErrNoLeader
	}
	p, err := a.newPlan(id)
	if err != nil {
		return client.Adoption{}, err
	}
	p.applications = applications
	for _, c := range clients {
		p.addClient(c)
	}
	for _, cmd := range []*fsm.Bind{{Bindings: p.plain}, {Bindings: p.forced, ByRule: true}} {
		if len(cmd.Bindings) > 0 && !dryRun {
			if res, err := a.Log.Propose(ctx, cmd); err != nil || res.Err() != nil {
				return client.Adoption{}, cmp.Or(err, res.Err())
			}
		}
		for _, b := range cmd.Bindings {
			if d, _ := a.Tables.Device(b.Key); !dryRun && d.Binding != b.Node {
				p.skipClient(string(b.Key), changed)
				continue
			}
			node, _ := p.cluster.Node(b.Node)
			p.out.Recorded++
			p.out.Nodes[string(node.Name)]++
		}
	}
	return p.out, nil
}
