package fleet

import (
	"context"
	"encoding/base64"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// ListSessions implements api.Sessions. The sessions of one device are few, so all gateways are asked for them at once.
func (f *Fleet) ListSessions(ctx context.Context, q api.SessionQuery) (client.SessionPage, error) {
	p := pager{limit: q.Limit}
	if q.Cursor != "" {
		var ok bool
		if p.next, ok = parseCursor(q.Cursor); !ok {
			return client.SessionPage{}, fsm.NewError(fsm.CodeInvalid, "cursor", "must be the next_cursor of a page")
		}
	}
	if q.Key != "" && q.Gateway == "" && q.Cursor == "" {
		f.listAtOnce(ctx, q, &p)
	} else {
		f.listInTurn(ctx, q, &p)
	}
	page := p.page(f.tables.Topology())
	if q.Key != "" {
		for i := range min(len(p.items), maxWithSubscriptions) {
			page.Items[i].Subscriptions = f.listSubscriptions(&p.items[i].session, p.items)
		}
	}
	return page, nil
}

// maxWithSubscriptions bounds an answer, because the filters of one session may take 32 KiB.
const maxWithSubscriptions = 16

// listSubscriptions returns what the tables know about one of a device's sessions.
func (f *Fleet) listSubscriptions(s *session, all []found) *client.Subscriptions {
	out := &client.Subscriptions{Items: []client.Subscription{}}
	for _, other := range all {
		if other.Cluster == s.Cluster && string(other.ClientID) != string(s.ClientID) {
			return out // the record does not say which client subscribed
		}
	}
	owner := fsm.SessionOwner{Key: fsm.DeviceKey(s.Key), Tenant: s.Tenant, ClientID: string(s.ClientID)}
	noted, complete := f.tables.NotedSubscriptions(owner, fsm.Place{Cluster: s.Cluster, Node: s.Node})
	for _, sub := range noted {
		out.Items = append(out.Items, client.Subscription{Filter: sub.Filter, QoS: sub.Options & 0b11})
	}
	out.Complete = complete
	return out
}

// A cursor is the id of the last session of a page, in base64 so that nobody builds one.
func cursor(id sessionID) string { return base64.RawURLEncoding.EncodeToString([]byte(id.String())) }

func parseCursor(s string) (sessionID, bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(s)
	if err != nil {
		return sessionID{}, false
	}
	return parseSessionID(string(b))
}

// found is a session and where it is.
type found struct {
	id sessionID
	session
}

// pager fills one page of the sessions of all gateways.
type pager struct {
	items   []found
	next    sessionID // the next page begins after it; zero on the last page
	missing []fsm.GatewayID
	limit   int
	bytes   int
}

func (p *pager) full() bool { return len(p.items) >= p.limit || p.bytes >= maxPageBytes }

// add takes sessions from a gateway's reply until the page is full.
func (p *pager) add(gateway fsm.GatewayID, r listReply) {
	for _, s := range r.Sessions {
		if p.full() {
			p.next = sessionID{gateway, r.Epoch, p.items[len(p.items)-1].id.number}
			return
		}
		p.items = append(p.items, found{sessionID{gateway, r.Epoch, s.ID}, s})
		p.bytes += s.size()
	}
	if r.Next != 0 {
		p.next = sessionID{gateway, r.Epoch, r.Next}
	}
}

func (p *pager) page(topo *fsm.Topology) client.SessionPage {
	out := client.SessionPage{Items: make([]client.Session, len(p.items)), Coverage: rpc.Coverage(p.missing)}
	for i := range p.items {
		out.Items[i] = p.items[i].json(topo, p.items[i].id)
	}
	if p.next.gateway != "" {
		out.NextCursor = cursor(p.next)
	}
	return out
}

// listInTurn asks one gateway after the other, beginning with that of p.next, until the page is full. When that has taken as long as one answer
// may take, the page ends before the next gateway, so that a page comes in seconds even if many gateways do not answer.
func (f *Fleet) listInTurn(ctx context.Context, q api.SessionQuery, p *pager) {
	begin, asked := time.Now(), false
	start := p.next
	p.next = sessionID{}
	for _, id := range f.gateways.Roster() {
		if id < start.gateway || q.Gateway != "" && id != q.Gateway {
			continue
		}
		at := sessionID{gateway: id}
		if id == start.gateway {
			at = start
		}
		for {
			if p.full() || asked && time.Since(begin) >= rpc.DefaultTimeout {
				p.next = at
				return
			}
			asked = true
			r, err := listCall.Ask(ctx, &f.gateways, id, listRequest{
				Key: []byte(q.Key), Cluster: q.Cluster, Node: q.Node, Epoch: at.epoch, After: at.number, Limit: q.Limit - len(p.items),
			})
			if err != nil || r.Next != 0 && r.Epoch == at.epoch && r.Next <= at.number { // the second would never end
				p.missing = append(p.missing, id)
				break
			}
			p.add(id, r)
			at, p.next = p.next, sessionID{}
			if at == (sessionID{}) {
				break
			}
		}
	}
}

// listAtOnce asks all gateways at the same time. If more sessions match than fit, the page ends there and listInTurn goes on from its cursor.
func (f *Fleet) listAtOnce(ctx context.Context, q api.SessionQuery, p *pager) {
	answers, missing := listCall.AskAll(ctx, &f.gateways, listRequest{Key: []byte(q.Key), Cluster: q.Cluster, Node: q.Node, Limit: q.Limit})
	p.missing = missing
	for _, a := range answers {
		if p.full() && len(a.Reply.Sessions) > 0 {
			p.next = sessionID{gateway: a.Gateway}
		} else {
			p.add(a.Gateway, a.Reply)
		}
		if p.next != (sessionID{}) {
			return
		}
	}
}
