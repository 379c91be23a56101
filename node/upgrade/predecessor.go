package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Predecessor is the old process, as its successor sees it.
type Predecessor struct {
	Gateway Gateway

	channel channel
	sockets *Sockets
	gone    chan struct{} // closed when the old process has finished

	steps              Steps
	batch              Batch // prepared, and not started yet
	serving, committed bool
}

// Steps are what a successor does at the request of the old process, one at a time. An error goes to the old process.
type Steps struct {
	Check func() (terms []byte, err error)         // must change nothing
	Load  func(state []byte, parts net.Conn) error // closes parts
	// Position is called beside Load. A change counts as progress.
	Position func() uint64
	Serve    func(offer []byte) error
	Prepare  func(state []byte, files []int) (Batch, error) // owns the files, also after an error
	// Commit makes this process the gateway. The outcome is nil if the old process has died after Serve.
	Commit func(outcome *client.Upgrade)
	Stop   func()
}

// Batch is a group of sessions whose sockets have not been touched.
type Batch interface {
	Start()
	Discard()
}

// Inherit makes this process a successor: it agrees on the protocol and receives the listening sockets. The old process
// then waits for [Predecessor.TakeOver] or [Predecessor.Refuse].
func (p *Process) Inherit(release string) error {
	c, err := openChannel(channelDescriptor)
	if err != nil {
		return fmt.Errorf("--%s is only for a process that a gateway starts: %w", Flag, err)
	}
	return p.inheritFrom(c, release)
}

func (p *Process) inheritFrom(c channel, release string) error {
	for {
		var reply []byte
		m, err := c.readMessage()
		switch {
		case err != nil:
		case m.name == askHello:
			reply, err = p.answerHello(m.data, release)
		case m.name == askSocket && len(m.files) == 1:
			kept := &socket{fd: m.files[0]}
			p.Sockets.list = append(p.Sockets.list, kept)
			err = json.Unmarshal(m.data, &kept.socketLabel)
		case m.name == askParent && len(m.files) == 1:
			if p.supervisor.parent, err = openChannel(m.files[0]); err == nil {
				go p.supervisor.followParent() // for the life of the process
			}
		case m.name == askCheck:
			old := &Predecessor{channel: c, sockets: &p.Sockets, gone: make(chan struct{})}
			if err = json.Unmarshal(m.data, &old.Gateway); err == nil {
				p.Predecessor = old
				return nil
			}
		default:
			err = fmt.Errorf("unexpected request %q", m.name)
		}
		if err := errors.Join(err, c.writeReply(reply, err)); err != nil {
			return fmt.Errorf("take over: %w", err)
		}
	}
}

func (p *Process) answerHello(data []byte, release string) ([]byte, error) {
	var h hello
	if err := json.Unmarshal(data, &h); err != nil {
		return nil, err
	}
	version := min(h.Newest, newestVersion)
	if version < max(h.Oldest, oldestVersion) {
		return nil, fmt.Errorf("release %s speaks versions %d to %d of the hand-over, and the gateway %d to %d; "+
			"restart the gateway instead", release, oldestVersion, newestVersion, h.Oldest, h.Newest)
	}
	p.program = h.Program
	return encodeJSON(welcome{version, release, os.Getpid()}), nil
}

// CheckDataDir refuses another data directory, which would make this process another gateway.
func (p *Predecessor) CheckDataDir(dir string) error {
	if !isSameFile(dir, p.Gateway.DataDir) {
		return fmt.Errorf("data_dir: a change from %s to %s needs a restart", p.Gateway.DataDir, dir)
	}
	return nil
}

// Refuse tells the old process why this one cannot start, and waits to be killed.
func (p *Predecessor) Refuse(reason error) {
	if p.channel.writeReply(nil, reason) == nil {
		_, _ = io.Copy(io.Discard, p.channel)
	}
}

// TakeOver answers the old process, and returns after Steps.Commit. Stop may still arrive afterwards. If the
// upgrade fails, the old process kills this one; so an error means that the old process has died before Steps.Serve.
// The end of ctx counts only before Steps.Serve.
func (p *Predecessor) TakeOver(ctx context.Context, steps Steps) error {
	p.steps = steps
	p.growDescriptorTable()
	_ = p.channel.writeReply(steps.Check()) // see answerRequest
	for !p.committed {
		if err := p.answerRequest(ctx); err != nil {
			if !p.serving {
				return fmt.Errorf("take over: the old process has ended: %w", err)
			}
			p.commitUpgrade(nil)
		}
	}
	go p.answerUntilGone(ctx)
	return nil
}

func (p *Predecessor) answerUntilGone(ctx context.Context) {
	for p.answerRequest(ctx) == nil {
	}
	p.channel.Close()
	p.steps = Steps{}
	close(p.gone)
}

// Gone is closed when the old process has finished with its last sessions, or has died.
func (p *Predecessor) Gone() <-chan struct{} { return p.gone }

// growDescriptorTable makes room for all sessions now. Each time the kernel doubles the table it waits for an RCU grace
// period, which would add to the pause of a batch.
func (p *Predecessor) growDescriptorTable() {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return
	}
	highest := min(uint64(2*p.Gateway.Sessions+1024), limit.Cur-1)
	if fd, err := unix.FcntlInt(uintptr(unix.Stderr), unix.F_DUPFD_CLOEXEC, int(highest)); err == nil {
		unix.Close(fd)
	}
}

// answerRequest returns an error if the old process is gone.
func (p *Predecessor) answerRequest(ctx context.Context) error {
	m, err := p.channel.readMessage()
	switch {
	case errors.Is(err, errNoDescriptors):
	case err != nil:
		return err
	case !p.serving && ctx.Err() != nil:
		err = errors.New("it was told to stop")
	default:
		err = p.runStep(m)
	}
	var reply []byte
	if m.name == askServe && err == nil && p.sockets.isUnused("api") {
		reply = []byte(apiMoved)
	}
	_ = p.channel.writeReply(reply, err) // only a failed read proves that the old process is gone
	return nil
}

func (p *Predecessor) runStep(m message) (err error) {
	switch {
	case m.name == askLoad && len(m.files) == 1:
		parts, err := openChannel(m.files[0])
		if err != nil {
			return err
		}
		return p.reportProgress(func() error { return p.steps.Load(m.data, parts.UnixConn) })
	case m.name == askServe:
		err = p.steps.Serve(m.data)
		p.serving = err == nil
	case m.name == askBatch && p.serving && p.batch == nil:
		defer clear(m.data)
		if p.batch, err = p.steps.Prepare(m.data, m.files); err != nil {
			p.batch = nil
		}
	case m.name == askGo && p.batch != nil:
		p.batch.Start()
		p.batch = nil
	case m.name == askCommit && p.serving:
		var outcome client.Upgrade
		if err = json.Unmarshal(m.data, &outcome); err == nil {
			p.commitUpgrade(&outcome)
		}
	case m.name == askStop:
		p.steps.Stop()
	case m.name != askPing:
		closeDescriptors(m.files)
		return fmt.Errorf("unexpected request %q", m.name)
	}
	return err
}

func (p *Predecessor) commitUpgrade(outcome *client.Upgrade) {
	if p.batch != nil { // without "go", the old process may have used these sessions again
		p.batch.Discard()
	}
	p.sockets.closeUnused()
	p.steps.Commit(outcome)
	p.batch, p.committed = nil, true
}
