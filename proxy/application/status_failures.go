package application

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/preface"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	failureMemory   = time.Hour // after the last failure of a kind
	maxFailureBytes = 512 << 10 // for all applications of a gateway; it fits into one answer to another gateway
	maxDetailBytes  = 512
	failureOverhead = maxDetailBytes + 384 // bytes that a Failure costs beyond the names in its key
	maxShownName    = 256                  // bytes of a name in the connection log, as for devices
)

// remedies says for each reason which setting would accept the message or filter.
var remedies = map[string]string{
	reasonUnknownDevice: "assign the device with turnout device assign; if the topic names no device, " +
		"share it with turnout topic share, or change --device-topics or --other-topics of turnout settings set",
	reasonOtherTopic: "turnout settings set --other-topics all (or cluster:NAME) accepts such topics, and so does turnout topic share; " +
		"if the topic names a device, add it to --device-topics, and keep its key within 256 bytes",
	reasonUnlisted:    "add the cluster to the listener's clusters; turnout device route KEY names it",
	reasonUnavailable: "repair the broker or gateway that did not answer, if it is still down",
	reasonBroker:      "check the broker's access rules and limits for the application's user",
	reasonTooLarge: "raise the limit that the message exceeds: the listener's max_packet_bytes, " +
		"which the memory budget caps, or the maximum packet size of the broker or the application",
	reasonFilter:    "correct the filter in the application",
	reasonBadPacket: "correct the application; the gateway closes the connection after such a packet",
	reasonTooMany:   "use wildcards, or spread the filters over several connections",
	reasonNotStored: "check that the gateways have a leader, and remove unused sessions with turnout application remove",
	reasonOverflow:  "subscribe with QoS 1 so that the brokers queue the messages, or add members to a $share group",
	reasonMemory:    "let the application read faster, send smaller messages, or give the gateway more memory (memory_budget_bytes)",
}

// Failure counts the messages and filters of one application that did not get through for one reason.
type Failure struct {
	// Key is the application. Clients of one user that send no client identifier are counted together, under the
	// identifier that was assigned to the last of them.
	Key     fsm.ApplicationID
	Reason  string // as in the metrics
	Dropped bool   // the messages were acknowledged or taken, so their senders do not know
	Flagged bool   // brokers took the messages, and they may still miss a receiver
	Count   uint64
	Last    time.Time
	Detail  string // of the last one
	Remedy  string
}

// failureKey says which failures are counted together.
type failureKey struct {
	sender  fsm.ApplicationID // with the client identifier of the CONNECT, which may be empty
	reason  string
	dropped bool
	device  fsm.DeviceKey // if set, the entry ends when this key gets a record
}

func (k failureKey) estimateBytes() int {
	return failureOverhead + len(k.sender.Listener) + len(k.sender.User) + len(k.sender.ClientID) + len(k.device)
}

// failureLog remembers failures beyond the connection that had them. Its lock is taken last.
type failureLog struct {
	mu      sync.Mutex
	entries map[failureKey]*Failure
	bytes   int
}

func (f *failureLog) add(key failureKey, id fsm.ApplicationID, detail string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.entries[key] == nil && f.bytes > maxFailureBytes/2 { // many keys must not evict other failures
		key.device = ""
	}
	e := f.entries[key]
	if e == nil {
		for f.bytes += key.estimateBytes(); f.bytes > maxFailureBytes && len(f.entries) > 0; {
			f.remove(f.findExpendable())
		}
		e = &Failure{Reason: key.reason, Dropped: key.dropped, Remedy: remedies[key.reason]}
		if remedy, flagged := flagRemedies[key.reason]; flagged {
			e.Flagged, e.Remedy = true, remedy
		}
		key.device = fsm.DeviceKey(strings.Clone(string(key.device))) // it is part of a topic, which may be long
		f.entries[key] = e
	}
	e.Key, e.Count, e.Last, e.Detail = id, e.Count+1, time.Now(), cutText(detail, maxDetailBytes)
}

// findExpendable returns the oldest entry of the user and reason that take the most room. So a script that has a new
// client identifier at each run pushes out only its own entries. The caller holds f.mu.
func (f *failureLog) findExpendable() failureKey {
	crowdOf := func(k failureKey) failureKey {
		k.sender.ClientID, k.device = "", ""
		return k
	}
	crowds := map[failureKey]int{}
	for k := range f.entries {
		crowds[crowdOf(k)] += k.estimateBytes()
	}
	return slices.MinFunc(slices.Collect(maps.Keys(f.entries)), func(a, b failureKey) int {
		return cmp.Or(crowds[crowdOf(b)]-crowds[crowdOf(a)], f.entries[a].Last.Compare(f.entries[b].Last))
	})
}

// remove forgets an entry. The caller holds f.mu.
func (f *failureLog) remove(key failureKey) {
	delete(f.entries, key)
	f.bytes -= key.estimateBytes()
}

// ListFailures returns what this gateway has refused, dropped or flagged in the last hour, in any order. Call it
// regularly, because it also looks for early values whose device has got a broker.
func (srv *Server) ListFailures() (list []Failure) {
	srv.settleEarlyValues()
	f := &srv.metrics.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, e := range f.entries {
		if time.Since(e.Last) > failureMemory || key.device != "" && srv.isRecorded(key.device) {
			f.remove(key)
		} else {
			list = append(list, *e)
		}
	}
	return list
}

// ForgetFailures forgets the failures of an application.
func (srv *Server) ForgetFailures(id fsm.ApplicationID) {
	f := &srv.metrics.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, e := range f.entries {
		if e.Key == id {
			f.remove(key)
		}
	}
}

// cutText returns valid UTF-8 of at most limit bytes, which does not keep a longer text in memory.
func cutText(text string, limit int) string {
	if len(text) > limit {
		text = strings.Clone(text[:limit])
	}
	return strings.ToValidUTF8(text, "")
}

// troubles count the failures of one connection. The session's lock guards them.
type troubles struct {
	refused     uint64
	lastRefusal string
	lostWills   []fsm.Leg // where a link with the will has broken
}

// noteRefusal makes a refusal visible, since QoS 0 and MQTT 3.1.1 cannot carry it. The caller holds s.mu.
func (s *session) noteRefusal(reason, text string) {
	s.noteFailure(failureKey{reason: reason}, "message or filter refused", text)
}

// noteDrop makes it visible that a message was acknowledged and will never arrive. The caller holds s.mu.
func (s *session) noteDrop(reason, text string) {
	s.srv.metrics.drops.WithLabelValues(s.listener.Name, reason).Inc()
	s.noteFailure(failureKey{reason: reason, dropped: true}, "message dropped", text)
}

// nameSender returns the sender of a failureKey.
func (s *session) nameSender() fsm.ApplicationID {
	sender := s.key
	if len(s.connect.ClientID) == 0 {
		sender.ClientID = ""
	}
	return sender
}

func (s *session) noteFailure(key failureKey, event, text string) {
	key.sender = s.nameSender()
	s.srv.metrics.failures.add(key, s.key, text)
	s.srv.metrics.refusals.WithLabelValues(s.listener.Name, key.reason).Inc()
	if text != s.lastRefusal && s.srv.logRate.Allow() {
		s.log.Warn(event, "reason", key.reason, "detail", text, "remedy", remedies[key.reason])
	}
	s.traceFailure(event, text)
	s.refused++
	s.lastRefusal = text
}

// ReportRefusedConnects makes the Server pass each refused connection to note. Call it before Open.
func (srv *Server) ReportRefusedConnects(note func(connlog.Entry)) { srv.metrics.noteConnection = note }

// noteRefusedConnect makes a refused CONNECT visible. result is the label of its metric.
func (srv *Server) noteRefusedConnect(l *Listener, client preface.Client, c *mqtt.Connect, result string, err error) {
	srv.metrics.connects.WithLabelValues(l.Name, result).Inc()
	if srv.logRate.Allow() {
		srv.opts.Logger.Warn("application refused",
			"listener", l.Name, "remote", client.Remote, "connect", *c, "reason", result, "error", err)
	}
	now := time.Now()
	e := connlog.Entry{ // without a device key, so that a move does not take it for the refusal of a device
		Event: connlog.Refused, First: now, Last: now, Source: client.Remote, Listener: l.Name,
		Reason: result, Text: cutText("the application was refused: "+err.Error(), maxDetailBytes),
		ClientID: cutText(string(c.ClientID), maxShownName),
		Username: cutText(cmp.Or(string(c.Username), client.TLS.CommonName), maxShownName),
	}
	if c.Version != 0 {
		e.Protocol = c.Version.String()
	}
	srv.metrics.noteConnection(e)
}
