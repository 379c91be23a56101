package node

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// slowDoor is an entrance whose Drain ends when the test says so, or with its time.
type slowDoor struct {
	*hall
	entered   chan int // the rate
	release   chan struct{}
	deadline  time.Time
	elsewhere string
}

func (d *slowDoor) Drain(ctx context.Context, perSecond int, reference string) error {
	d.deadline, _ = ctx.Deadline()
	d.elsewhere = reference
	d.entered <- perSecond
	select {
	case <-d.release:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// openWith opens a ready gateway with that entrance for sessions.
func openWith(t *testing.T, c Config) (*Node, *slowDoor) {
	t.Helper()
	n := newNode(t, c)
	door := &slowDoor{hall: newHall(), entered: make(chan int, 1), release: make(chan struct{})}
	n.serveDevicesWith(door)
	if err := n.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	waitReady(t, n)
	return n, door
}

// reasons asks the API why the gateway is not ready.
func reasons(t *testing.T, n *Node) []string {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testLimit}
	resp, err := client.Get("http://" + n.Addresses().API + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	var body struct{ Reasons []string }
	if err := json.Unmarshal(b, &body); err != nil {
		t.Fatal(err)
	}
	return body.Reasons
}

// TestDrainThenClose: a drain makes the gateway unready and tells its owner; Close lets the sessions end at their rate while the API
// answers and the others see it, and ends the rest only then.
func TestDrainThenClose(t *testing.T) {
	defer leavesNothing(t)()
	c := testConfig(t)
	c.Shutdown = ShutdownConfig{Delay: time.Millisecond, CloseRate: 7, Timeout: time.Minute, ServerReference: "gw-2:1883"}
	n, door := openWith(t, c)
	select {
	case <-n.Drained():
		t.Fatal("drained before anybody asked")
	default:
	}
	if err := n.fleet.Drain(t.Context(), n.peer.ID()); err != nil {
		t.Fatal(err)
	}
	<-n.Drained()
	n.Drain() // once more changes nothing
	want := []string{"the gateway is draining"}
	if got := reasons(t, n); !slices.Equal(got, want) {
		t.Errorf("after Drain: %q", got)
	}
	closed := make(chan error, 1)
	go func() { closed <- n.Close(context.Background()) }()
	if rate := <-door.entered; rate != 7 || door.elsewhere != "gw-2:1883" {
		t.Errorf("sessions are closed at %d a second and sent to %q", rate, door.elsewhere)
	}
	if got := reasons(t, n); !slices.Equal(got, want) {
		t.Errorf("while sessions are closed: %q", got)
	}
	await.True(t, "gossip says it", func() bool {
		members := n.peer.Status().Members
		return len(members) == 1 && members[0].Draining
	})
	select {
	case err := <-closed:
		t.Fatalf("closed with sessions left: %v", err)
	default:
	}
	close(door.release)
	if err := <-closed; err != nil {
		t.Error(err)
	}
	if got := strings.Join(n.ready(), "; "); !strings.Contains(got, "stopping") {
		t.Errorf("after Close: %q", got)
	}
}

// TestCloseInTime: sessions that do not end in time do not keep the rest from being closed, and that is no error.
func TestCloseInTime(t *testing.T) {
	defer leavesNothing(t)()
	for name, set := range map[string]func(*Config){
		"sessions": func(c *Config) { c.Shutdown.Timeout = time.Second },
		"delay":    func(c *Config) { c.Shutdown.Delay = 4 * time.Minute; c.Shutdown.Timeout = 5 * time.Minute },
		"caller's": func(c *Config) { c.Shutdown.Timeout = time.Hour },
	} {
		t.Run(name, func(t *testing.T) {
			c := testConfig(t)
			set(&c)
			n, door := openWith(t, c)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			end, _ := ctx.Deadline()
			if err := n.Close(ctx); err != nil {
				t.Errorf("close: %v", err)
			}
			if <-door.entered; !door.deadline.Before(end) {
				t.Error("nothing of the time is kept for the goodbye")
			}
		})
	}
}

// TestCloseWithHungBackup: a backup directory that hangs keeps no leader from saying goodbye to its peers.
func TestCloseWithHungBackup(t *testing.T) {
	defer leavesNothing(t)()
	c := testConfig(t)
	c.Backup.Dir = t.TempDir()
	n := newNode(t, c)
	hung, mended := make(chan struct{}), make(chan struct{})
	defer close(mended)
	n.backups.Save = func(context.Context, io.Writer) error { // ignores its context, as a system call does
		close(hung)
		<-mended
		return io.ErrClosedPipe
	}
	if err := n.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	<-hung
	closed := make(chan error, 1)
	go func() { closed <- n.Close(context.Background()) }()
	select {
	case err := <-closed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(testLimit):
		t.Error("Close waits for the backup")
	}
}
