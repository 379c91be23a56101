package upstream

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/stub"
)

// dialect is how a product lists its nodes.
type dialect struct {
	path             string
	running, stopped string // an entry; %s is the name
	list, firstPage  string // the answer; %s are the entries
	failure          string // an error with status 200
	otherPaths       int    // their status
}

var dialects = map[string]dialect{
	fsm.DriverEMQX: {
		"/api/v5/nodes", `{"node":"%s","node_status":"running","role":"core"}`, `{"node":"%s","node_status":"stopped"}`,
		`[%s]`, `{"data":[%s],"meta":{"page":1,"hasnext":true}}`, `{"code":"INTERNAL_ERROR"}`, 404,
	},
	fsm.DriverEMQX4: {
		"/api/v4/nodes", `{"node":"%s","node_status":"Running","load1":"0.4"}`, `{"node":"%s","error":"nodedown"}`,
		`{"code":0,"data":[%s]}`, `{"code":0,"data":[%s],"meta":{"page":1,"hasnext":true}}`, `{"code":102}`, 404,
	},
	fsm.DriverRabbitMQ: {
		"/api/nodes", `{"name":"%s","running":true}`, `{"name":"%s","running":false}`,
		`[%s]`, `{"items":[%s],"page":1,"page_count":3}`, `{"error":"bad_request"}`, 406,
	},
	fsm.DriverVerneMQ: {
		"/api/v1/cluster/show", `{"Node":"%s","Running":true}`, `{"Node":"%s","Running":false}`,
		`{"type":"table","table":[%s]}`, `[{"type":"table","table":[%s]},{"type":"text","text":"more"}]`,
		`{"type":"alert","alert":[{"type":"text","text":"no"}]}`, 404,
	},
}

// formatEntries lists the nodes on the hosts 127.0.0.first to 127.0.0.last.
func formatEntries(entry string, first, last int) string {
	var entries []string
	for i := first; i <= last; i++ {
		entries = append(entries, fmt.Sprintf(entry, fmt.Sprintf("n@127.0.0.%d", i)))
	}
	return strings.Join(entries, ",")
}

// double is a cluster of three nodes whose answers have a fault that the test chooses.
type double struct {
	url   string
	fault atomic.Value // string
	asked atomic.Int64 // requests to other nodes than the first
}

func startDouble(t *testing.T, driver string) *double {
	t.Helper()
	address := network.FreeAddress()
	d := &double{url: "http://" + address.String()}
	d.fault.Store("")
	if driver == fsm.DriverDNS {
		d.startDNS(t, address)
		return d
	}
	speech, ok := dialects[driver]
	if !ok {
		t.Fatalf("the driver %s needs a dialect", driver)
	}
	for node := byte(1); node <= 3; node++ {
		l := network.Listen("tcp", netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, node}), address.Port()))
		newServer(t, l, func(w http.ResponseWriter, r *http.Request) { d.answerHTTP(w, r, speech, node == 1) }).Start()
	}
	return d
}

func (d *double) answerHTTP(w http.ResponseWriter, r *http.Request, s dialect, first bool) {
	if !first {
		d.asked.Add(1)
	}
	running := func(from, to int) string { return formatEntries(s.running, from, to) }
	list := func(entries ...string) string { return fmt.Sprintf(s.list, strings.Join(entries, ",")) }
	body := list(running(1, 3))
	switch fault := d.fault.Load(); {
	case r.URL.Path != s.path:
		w.WriteHeader(s.otherPaths)
		return
	case fault == "unauthorized":
		w.WriteHeader(http.StatusUnauthorized)
	case fault == "grown":
		body = list(running(1, 4))
	case fault == "empty":
		body = list()
	case first && (fault == "shrunken" || fault == "left" || fault == "left, and one stopped"):
		body = list(running(1, 1))
	case fault == "left, and one stopped":
		body = list(running(2, 2), formatEntries(s.stopped, 3, 3))
	case fault == "left":
		body = list(running(2, 3))
	case fault == "paged":
		body = fmt.Sprintf(s.firstPage, running(1, 1))
	case first && fault == "slow":
		_, _ = io.WriteString(w, body[:20])
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	case fault == "slow", first && (fault == "stopped" || fault == "strangers"):
		panic(http.ErrAbortHandler)
	case fault == "strangers":
		body = list(running(7, 9))
	case first && fault == "cut off":
		body = list(running(1, 1), formatEntries(s.stopped, 2, 3))
	case fault == "stopped", fault == "cut off":
		body = list(formatEntries(s.stopped, 1, 1), running(2, 3))
	case fault == "too many":
		body = list(running(1, fsm.MaxClusterNodes+1))
	case fault == "huge":
		body = list(running(1, 4)) + strings.Repeat(" ", 1<<20)
	case fault == "malformed":
		body = body[:len(body)/2]
	case fault == "wrong types":
		body = list(`7,null,{"node":1,"name":[]}`)
	case fault == "failure":
		body = s.failure
	}
	_, _ = io.WriteString(w, body)
}

func (d *double) startDNS(t *testing.T, address netip.AddrPort) {
	d.url = "dns://" + address.String() + "/mqtt.test"
	t.Cleanup(func() { after(time.Hour) }) // the resolver repeats an unanswered query after its caller has left
	for _, kind := range []string{"udp", "tcp"} {
		stub.Serve(t, network.Listen(kind, address), func(conn net.Conn) {
			go func() {
				defer conn.Close()
				w := &dns.Conn{Conn: conn}
				for r, err := w.ReadMsg(); err == nil; r, err = w.ReadMsg() {
					d.answerDNS(w, r, kind == "udp")
				}
			}()
		})
	}
}

// answerDNS sends over UDP what fits, and the rest over TCP.
func (d *double) answerDNS(w *dns.Conn, r *dns.Msg, udp bool) {
	fault, q := d.fault.Load().(string), r.Question[0]
	m := new(dns.Msg).SetReply(r)
	m.Authoritative, m.Compress = true, true
	more := map[string]int{"grown": 1, "empty": -3, "shrunken": -2, "too many": fsm.MaxClusterNodes, "huge": 4000}
	head := dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}
	for i := 3 + more[fault]; i > 0 && q.Qtype == dns.TypeA; i-- {
		m.Answer = append(m.Answer, &dns.A{Hdr: head, A: net.IPv4(127, 0, byte(i>>8), byte(i))})
	}
	switch {
	case fault == "slow":
		return
	case fault == "failure":
		m.Rcode, m.Answer = dns.RcodeServerFailure, nil
	case fault == "wrong types":
		head.Rrtype = dns.TypeTXT
		m.Answer = []dns.RR{&dns.TXT{Hdr: head, Txt: []string{"127.0.0.9"}}}
	case len(m.Answer) == 0:
	case fault == "malformed":
		packet, _ := m.Pack()
		_, _ = w.Write(packet[:len(packet)-20])
		return
	case udp && (fault == "paged" || m.Len() > dns.MinMsgSize):
		m.Truncated, m.Answer = true, m.Answer[:1]
	}
	_ = w.WriteMsg(m)
}
