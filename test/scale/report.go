package main

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

const legend = `seconds    until all devices are back and the webhook's receiver is right about each
dropped    gaps in the event numbers at the receiver, so far (target 0)
pause      longest time in which a loop served nothing new, CPU starvation included, in ms
host       longest stall of a real-time thread that only sleeps: the floor for any program here, in ms (needs root)
own        longest pause without the stalls of the host during it, in ms (target 50)
MB, peak   resident memory of the largest gateway process, now and since its start
`

const rowFormat = "%-8v %7v %11v %7v %8v %8v %7v %5v %5v %5v %5v %5v\n"

func (j *journey) describeRun() {
	actual := "gateway processes, event loops, routing, relay, Raft, gossip, directory, hand-over, webhook"
	played := "idle MQTT 3.1.1 devices, brokers that accept everybody, a least-connections load balancer"
	if j.simulated {
		played += ",\n           and all their sockets: no TCP, epoll or kernel memory for sessions"
	} else {
		actual += ",\n           and two TCP connections on loopback for each session"
	}
	fmt.Fprintf(j.out, "\n%d gateways with %d sessions each, on %d CPUs\nreal       %s\nsimulated  %s\n%s\n",
		j.gateways, j.sessions, runtime.NumCPU(), actual, played, legend)
	fmt.Fprintf(j.out, rowFormat,
		"step", "seconds", "disconnects", "refused", "wills", "events", "dropped", "pause", "host", "own", "MB", "peak")
}

func (j *journey) printStep(name string, took time.Duration, t *tally, eventsBefore int) {
	events, dropped := j.receiver.countEvents()
	pauses, stalls, stall := t.spans[agent.Pause], t.spans[agent.Stall], "?"
	if len(stalls) > 0 {
		stall = fmt.Sprint(findLongestOwn(stalls, nil).Milliseconds())
	}
	fmt.Fprintf(j.out, rowFormat, name, int(took.Seconds()+0.5), t.closed, t.failed, t.wills, events-eventsBefore, dropped,
		findLongestOwn(pauses, nil).Milliseconds(), stall, findLongestOwn(pauses, stalls).Milliseconds(),
		j.readMemory("VmRSS:"), j.readMemory("VmHWM:"))
	if j.profile && len(t.arrivals) > 0 {
		bySecond := make([]int, t.arrivals[len(t.arrivals)-1]/time.Second+1)
		for _, at := range t.arrivals {
			bySecond[at/time.Second]++
		}
		j.addNote("connects by second: %v", bySecond)
	}
	for _, note := range j.notes {
		fmt.Fprintln(j.out, "         "+note)
	}
	j.notes = nil
}

// readMemory returns the largest value of a field of /proc/PID/status among the gateways, in MB.
func (j *journey) readMemory(field string) (most int) {
	for i := range j.gateways {
		for _, pid := range j.crowd.listProcesses(i) {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // it may just have ended
			_, rest, _ := strings.Cut(string(status), field)
			var kibibytes int
			if _, err := fmt.Sscan(rest, &kibibytes); err == nil {
				most = max(most, kibibytes*1024/1e6)
			}
		}
	}
	return most
}
