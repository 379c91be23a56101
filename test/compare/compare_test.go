package main

import (
	"os"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
)

func TestTableOfTheComparison(t *testing.T) {
	r := newReport(&world{haproxy: "/does/not/exist", turnout: "/does/not/exist"}, plan{name: "quick", rounds: 3})
	for _, v := range []float64{10_900, 11_100, 9000} {
		r.add(rowConnect, "HAProxy", v)
		r.add(rowConnect, "Turnout", 2*v)
	}
	r.add(rowConnectCPU, "HAProxy", 20)
	r.add(rowConnectCPU, "Turnout", 5)
	r.add(rowConnectCPU, withoutRing, 10)
	r.add(rowHandshakeCPU, "HAProxy", 300)
	r.add(rowHandshakeCPU, "Turnout", 150)
	r.add(rowPlainMemory, "HAProxy", 3.657) // Turnout's is missing: the row cannot be shown
	r.add(rowHandshakeCPU, bareTLS, 115)
	r.note("a note")
	var out strings.Builder
	r.write(&out)
	for _, line := range []string{
		"| CPU time per CONNECT → CONNACK → close | 20.0 µs | 5.0 µs | 0.25 | ≤ 0.75 | 10.0 µs | 0.50 |\n| … per second | 10 900/s (9 000–11 100) | 21 800/s (18 000–22 200) | 2.00 | ≥ 1.15 | – | – |\n",
		"| CPU time per TLS handshake + CONNECT | 300 µs | 150 µs | 0.50 | ≤ 0.55 | – | – |\n",
		"| 115 µs | 5 µs | 120 µs | 0.40 |\n",
		"`make compare COMPARE=quick`", "- a note\n",
	} {
		if !strings.Contains(out.String(), line) {
			t.Errorf("no %q in:\n%s", line, &out)
		}
	}
	if strings.Contains(out.String(), "idle plain") {
		t.Errorf("half a row is shown:\n%s", &out)
	}
}

func TestMedianAndGroups(t *testing.T) {
	for _, c := range []struct {
		values []float64
		want   float64
	}{{nil, 0}, {[]float64{7}, 7}, {[]float64{9, 1, 2}, 2}, {[]float64{4, 1, 2, 9}, 3}} {
		if got := median(c.values); got != c.want {
			t.Errorf("median of %v is %v, want %v", c.values, got, c.want)
		}
	}
	for f, want := range map[float64]string{0: "0", 999.4: "999", 999.6: "1 000", 27000: "27 000", 1234567: "1 234 567"} {
		if got := thousands(f); got != want {
			t.Errorf("%v is written %q, want %q", f, got, want)
		}
	}
}

func TestProxiesGetTheSame(t *testing.T) {
	nodes := []string{"127.0.0.1:20001", "127.0.0.1:20002"}
	cert := harness.Certificate{CertFile: "/d/c.crt", KeyFile: "/d/c.key", BothFile: "/d/c.pem"}
	haproxy, err := render(haproxyTemplate, haproxyValues{2, maxConnections, 20003, 20004, cert.BothFile, nodes, 20009})
	if err != nil {
		t.Fatal(err)
	}
	turnout, err := render(turnoutTemplate, turnoutValues{"gw-1", "/d/data", 20003, 20004, 20005, 20006, 20007, cert, `"127.0.0.1:20007"`, 1, 20008, 20009})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"nbthread 2", "maxconn 9900", "bind 127.0.0.1:20003\n", "bind 127.0.0.1:20004 ssl crt /d/c.pem no-tls-tickets\n", "bind 127.0.0.1:20009 ssl crt /d/c.pem\n", "server node-0 127.0.0.1:20001\n", "server node-1 127.0.0.1:20002\n"} {
		if !strings.Contains(haproxy, want) {
			t.Errorf("no %q in:\n%s", want, haproxy)
		}
	}
	for _, want := range []string{`address: "127.0.0.1:20003"}`, `address: "127.0.0.1:20004", tls: {cert_file: "/d/c.crt", key_file: "/d/c.key"}}`, `join: ["127.0.0.1:20007"], expect: 1}`} {
		if !strings.Contains(turnout, want) {
			t.Errorf("no %q in:\n%s", want, turnout)
		}
	}
}

func TestMemoryOfAProcess(t *testing.T) {
	got, err := parseRSSAnon("Name:\tx\nVmRSS:\t 10 kB\nRssAnon:\t    1804 kB\nRssFile:\t 9 kB\n")
	if err != nil || got != 1804*1024 {
		t.Errorf("%v %v, want %d", got, err, 1804*1024)
	}
	for _, broken := range []string{"", "RssAnon:\n", "RssAnon:\t many kB\n"} {
		if _, err := parseRSSAnon(broken); err == nil {
			t.Errorf("%q is taken", broken)
		}
	}
	if own, err := rssAnon(os.Getpid()); err != nil || own <= 0 {
		t.Errorf("own memory %v %v", own, err)
	}
}

func TestPartsAreChosenByName(t *testing.T) {
	for list, want := range map[string]int{"": len(parts), "memory": 1, "stuck,silent": 2} {
		if got, err := chooseParts(list); err != nil || len(got) != want {
			t.Errorf("%q: %d parts, %v", list, len(got), err)
		}
	}
	if _, err := chooseParts("memory,speed"); err == nil {
		t.Error("an unknown part is taken")
	}
}

func TestMissingProgramsAreNamed(t *testing.T) {
	if _, err := newWorld(t.Context(), t.TempDir(), quickPlan); err == nil || !strings.Contains(err.Error(), "make build") {
		t.Errorf("error %v, want the way out", err)
	}
}

func TestRowsAreChosenByName(t *testing.T) {
	p := fullPlan
	if err := (selection{rows: "light,tls-resumed", rounds: 2}).applyTo(&p); err != nil {
		t.Fatal(err)
	}
	if got := p.selectWorkloads(listWorkloads()); len(got) != 2 || p.timedRounds != 2 || p.window != fullPlan.window {
		t.Errorf("%d workloads with %+v", len(got), p)
	}
	if (selection{rows: "speed"}).applyTo(&p) == nil {
		t.Error("an unknown row is taken")
	}
}

func TestFullHandshakesDoNotPassAsResumed(t *testing.T) {
	for resumed, valid := range map[uint64]bool{0: false, 5000 - connectFlight - 1: false, 5000 - connectFlight: true} {
		r := result{Counts: counts{Connects: 5000, Resumed: resumed}}
		if err := r.checkResumed(); (err == nil) != valid {
			t.Errorf("%d of 5000: %v", resumed, err)
		}
	}
}
