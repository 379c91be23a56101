package onebroker

import (
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// warns is a step in round 1, before its messages. The device has been at w1 and e1.
func warns(kind string, count int, message string, examples ...string) change {
	return func(_ *History, r *Record) {
		f := client.Finding{Kind: kind, Count: count, Message: message, Examples: examples}
		r.Warnings = append(r.Warnings, &Warning{Finding: f, Step: Step{Do: Prune}, Round: 1, Shown: at(1, 3), Done: at(1, 4)})
		r.Seen = map[string][]string{"w1": {meter}, "w2": nil, "e1": {meter}}
	}
}

func TestExcusesAreAsNarrowAsTheirFindings(t *testing.T) {
	var (
		loseA, loseB     = gets(meter, "b", "probe"), gets(meter, "a", "probe")
		loseUp1, loseUp2 = gets(billing, "up 2"), gets(billing, "up 1")
		heeds            = func(h *History, _ *Record) { h.Heeds = true }
		toGroup          = func(_ *History, r *Record) { r.Sent["a"].Topic, r.Sent["b"].Topic = groupTopic, groupTopic }
		billingReturns   = func(_ *History, r *Record) {
			r.Connections[billing] = []*Connection{{Began: at(1, 5), Ready: at(1, 5)}}
		}
		wrongFinding = func(_ *History, r *Record) { r.WrongFindings = []WrongFinding{{1, "move"}} }
		sleeps       = ends(Left, 0)
		early, late  = returns(1, 7, true), returns(1, 20, true)
		left         = warns("sessions_left", 1, "", meter)
		uncopied     = warns("retained_left", 1, "", meter)
		writesEarly  = func(_ *History, r *Record) { r.Sent["new"].At = at(1, 0) }
		stranded     = warns("devices_stranded", 1, "node west/w1")
		queue        = warns("application_queue", 1, "in node west/w1", billing)
		away         = warns("application_away", 1, "in node west/w1", billing)
		reach        = warns("application_reach", 1, `"billing" in cluster east`, meter)
		groups       = warns("group_topics", 1, "", meter)
	)
	const excused = true
	for name, tc := range map[string]struct {
		kind    Kind
		excused bool
		changes []change
	}{
		"a harmless step has a finding":    {FalseFinding, false, []change{wrongFinding, left}},
		"a session stays behind":           {Lost, excused, []change{left, loseB, late}},
		"but the operator heeds":           {Lost, false, []change{left, loseB, late, heeds}},
		"but the device had returned":      {Lost, false, []change{left, loseB, early}},
		"that of another device":           {Lost, false, []change{warns("sessions_left", 1, "", "meter-2"), loseB, late}},
		"that of a device without a name":  {Lost, excused, []change{warns("sessions_left", 2, "", "meter-2"), loseB, late}},
		"a finding of another kind":        {Lost, false, []change{warns("pin_locks_out", 1, "", meter), loseB, late}},
		"an application misses the device": {Lost, false, []change{left, loseUp2, late}},
		"Session Present 0":                {NoSession, excused, []change{left, returns(1, 7, false)}},
		"before the finding":               {NoSession, false, []change{left, returns(1, 2, false)}},
		"a second time":                    {NoSession, false, []change{left, early, returns(2, 7, false)}},
		"a value stays behind":             {WrongRetained, excused, []change{left, finds(meter), late}},
		"the value came later":             {WrongRetained, false, []change{left, finds(meter, "old"), early}},
		"and the old one is found too":     {WrongRetained, excused, []change{left, finds(inspector, "new", "old"), early}},
		"a value was not copied":           {WrongRetained, excused, []change{uncopied, finds(meter), writesEarly}},
		"it was written later":             {WrongRetained, false, []change{uncopied, finds(meter)}},
		"a queue is abandoned":             {Lost, excused, []change{warns("sessions_abandoned", 1, "", meter), loseA}},
		"and the device is at home":        {Lost, false, []change{warns("sessions_abandoned", 1, "", meter), loseB}},
		"a stranded device is not heard":   {Lost, excused, []change{stranded, loseUp2}},
		"before it was stranded":           {Lost, false, []change{stranded, loseUp1}},
		"it was asleep":                    {Lost, false, []change{stranded, sleeps, loseB}},
		"it was at another broker":         {Lost, false, []change{warns("devices_stranded", 1, "node west/w2"), loseUp2}},
		"a message to a group":             {Lost, excused, []change{groups, loseB, toGroup}},
		"an earlier one":                   {Lost, false, []change{groups, loseA, toGroup}},
		"a command":                        {Lost, false, []change{groups, loseB}},
		"an application's queue":           {Lost, excused, []change{queue, loseUp1}},
		"a later message":                  {Lost, false, []change{queue, loseUp2}},
		"its queue at another broker":      {Lost, false, []change{warns("application_queue", 1, "node west/w2", billing), loseUp1}},
		"another application's queue":      {Lost, false, []change{warns("application_queue", 1, "node west/w1", "audit"), loseUp1}},
		"an application is away":           {Lost, excused, []change{away, loseUp2}},
		"it had returned":                  {Lost, false, []change{away, loseUp2, billingReturns}},
		"a device is out of reach":         {Lost, excused, []change{reach, loseUp2}},
		"it was still in reach":            {Lost, false, []change{reach, loseUp1}},
		"out of another application's":     {Lost, false, []change{warns("application_reach", 1, `"audit"`, meter), loseUp2}},
	} {
		h, turnout := History{Clients: []Client{{ID: meter}, {ID: billing, Application: true}}}, newPerfectRecord()
		for _, change := range tc.changes {
			change(&h, turnout)
		}
		got := Compare(&h, newPerfectRecord(), turnout, Scope{Before: at(9, 0), Round: 3})
		if len(got) != 1 || got[0].Kind != tc.kind || got[0].Excuse != "" != tc.excused {
			t.Errorf("%s: %v, of which these have no excuse: %v", name, got, ListUnexcused(got))
		}
	}
}

func TestFindingExcusesNoMoreDevicesThanItCounts(t *testing.T) {
	e, w := evidence{claims: claims{}}, &Warning{Finding: client.Finding{Count: 2, Examples: []string{"a"}}}
	if !e.countsDevice(w, "b") || e.countsDevice(w, "c") || !e.countsDevice(w, "a") || !e.countsDevice(w, "b") {
		t.Errorf("claims: %v", e.claims[w])
	}
}

// A gateway that was frozen during a removal can send one more connection to the removed broker.
func TestShortVisitThroughAThawedGatewayIsNoReturn(t *testing.T) {
	w := &Warning{Step: Step{Do: Prune}, Shown: at(1, 3), Done: at(1, 4)}
	frozen := &Outage{Step: Step{Who: "gw-1"}, Began: at(1, 1), Ended: at(1, 5)}
	for name, tc := range map[string]struct {
		edit     func(*Connection)
		isReturn bool
	}{
		"it resumes there at once": {func(*Connection) {}, false},
		"it finds no session":      {func(c *Connection) { c.Present = false }, true},
		"through another gateway":  {func(c *Connection) { c.Gateway = "gw-2" }, true},
		"it stays":                 {func(c *Connection) { c.Ended = at(2, 0) }, true},
	} {
		c := &Connection{Gateway: "gw-1", Present: true, Began: at(1, 5), Ready: at(1, 5), Ended: at(1, 5)}
		tc.edit(c)
		e := evidence{record: &Record{Outages: []*Outage{frozen}, Connections: map[string][]*Connection{meter: {c}}}}
		if got := e.findReturn(meter, w, w.Shown) != nil; got != tc.isReturn {
			t.Errorf("%s: counts as a return: %v", name, got)
		}
	}
}

func TestConnectionThatAFindingExpectsIsNoReturn(t *testing.T) {
	const expects = "7 devices will lose messages if they connect there before the change reaches them"
	for name, tc := range map[string]struct {
		message  string
		c        Connection
		isReturn bool
	}{
		"the step closes it":      {expects, Connection{Began: at(1, 3), Ended: at(1, 5), Ending: Broken}, false},
		"the finding is another":  {"7 devices will lose messages", Connection{Began: at(1, 3), Ended: at(1, 5), Ending: Broken}, true},
		"the device leaves":       {expects, Connection{Began: at(1, 3), Ended: at(1, 5), Ending: Left}, true},
		"it breaks much later":    {expects, Connection{Began: at(1, 3), Ended: at(2, 0), Ending: Broken}, true},
		"it began after the step": {expects, Connection{Began: at(1, 5), Ended: at(1, 5), Ending: Broken}, true},
	} {
		w := &Warning{Finding: client.Finding{Message: tc.message}, Shown: at(1, 2), Done: at(1, 4)}
		tc.c.Ready = tc.c.Began
		e := evidence{record: &Record{Connections: map[string][]*Connection{meter: {&tc.c}}}}
		if got := e.findReturn(meter, w, w.Shown) != nil; got != tc.isReturn {
			t.Errorf("%s: counts as a return: %v", name, got)
		}
	}
}

func TestDeviceClaimsThePlaceInTheLargerFinding(t *testing.T) {
	small := &Warning{Finding: client.Finding{Kind: "k", Count: 1}}
	large := &Warning{Finding: client.Finding{Kind: "k", Count: 2}}
	e := evidence{record: &Record{Warnings: []*Warning{small, large}}, claims: claims{}}
	if !e.hasWarning(func(w *Warning) bool { return e.countsDevice(w, "a") }, "k") || !e.countsDevice(small, "b") {
		t.Errorf("claims: %v and %v", e.claims[small], e.claims[large])
	}
}

// The meter has a finding of its own, and its loss fits the later one too. That one has a single place left.
func TestNamedDeviceLeavesThePlaceInAnotherFinding(t *testing.T) {
	h, r := History{Clients: []Client{{ID: meter}, {ID: "meter-9"}}}, newPerfectRecord()
	warns("sessions_left", 1, "", meter)(&h, r)
	warns("sessions_left", 2, "", "meter-2")(&h, r)
	r.Connections[meter] = nil
	all := []Difference{{Kind: Lost, Client: meter, Payload: "b"}, {Kind: Lost, Client: "meter-9", Payload: "b"}}
	if assignExcuses(&h, r, all); len(ListUnexcused(all)) != 0 {
		t.Errorf("no excuse for %v", ListUnexcused(all))
	}
	all = append(all, Difference{Kind: Lost, Client: "meter-8", Payload: "b"})
	h.Clients = append(h.Clients, Client{ID: "meter-8"})
	if assignExcuses(&h, r, all); len(ListUnexcused(all)) != 1 {
		t.Errorf("two devices share the last place, so one must lack an excuse: %v", ListUnexcused(all))
	}
}
