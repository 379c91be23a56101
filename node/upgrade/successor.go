package upgrade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Successor is the new process, as the old one sees it. Requests may come from any goroutine. After an error other than
// a [Refusal], all further requests fail.
type Successor struct {
	PID     int
	Release string
	Terms   []byte // what Steps.Check returned
	// APIMoved is set by Serve if the successor's admin API has another address.
	APIMoved bool

	timeout     time.Duration
	child       *os.Process
	gateway     *os.Process            // the child, unless that is a wrapper script; nil before the welcome
	exited      func() <-chan struct{} // begins to reap the child; the channel is closed after that
	exit        *os.ProcessState
	descendants channel     // set if this process keeps the PID
	committed   atomic.Bool // from then on, only Supervise reaps

	mu      sync.Mutex // held during a request
	channel channel
	broken  error
}

// StartSuccessor starts the program and lets it check whether it can take over. That changes nothing for the gateway.
// Kill, or Commit and Close, must follow unless there is an error.
func (p *Process) StartSuccessor(ctx context.Context, c Config, g Gateway) (*Successor, error) {
	keepPID := p.mustKeepPID(c)
	s, err := p.startProgram(keepPID)
	if err != nil {
		return nil, fmt.Errorf("start the new program: %w", err)
	}
	s.timeout = cmp.Or(c.Timeout, DefaultTimeout)
	err = s.sayHello(ctx, p.program)
	if err == nil {
		err = s.sendSockets(ctx, &p.Sockets)
	}
	if err == nil {
		err = s.sendParent(ctx, p.supervisor.parent, keepPID)
	}
	if err == nil {
		s.Terms, err = s.request(ctx, message{name: askCheck, data: encodeJSON(g)})
	}
	if err != nil {
		s.Kill()
		return nil, err
	}
	return s, nil
}

func (p *Process) startProgram(keepPID bool) (*Successor, error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	pair, err := newSocketPair()
	if err != nil {
		return nil, err
	}
	far := os.NewFile(uintptr(pair[1]), "upgrade")
	defer far.Close()
	s := &Successor{}
	if s.channel, err = openChannel(pair[0]); err != nil {
		return nil, err
	}
	args := slices.Concat([]string{p.program}, p.args, []string{"--" + Flag})
	s.child, err = os.StartProcess(p.program, args, &os.ProcAttr{
		Env: p.environ, Files: []*os.File{null, os.Stdout, os.Stderr, channelDescriptor: far},
		// Otherwise Ctrl-C would arrive twice, from the terminal and from the parent, and cut the drain short.
		Sys: &syscall.SysProcAttr{Setsid: keepPID},
	})
	if err != nil {
		s.channel.Close()
		return nil, err
	}
	s.exited = sync.OnceValue(func() <-chan struct{} {
		done := make(chan struct{})
		go func() { s.exit, _ = s.child.Wait(); close(done) }()
		return done
	})
	return s, nil
}

func (s *Successor) sayHello(ctx context.Context, program string) error {
	reply, err := s.request(ctx, message{name: askHello, data: encodeJSON(hello{oldestVersion, newestVersion, program})})
	if err != nil {
		return err
	}
	var w welcome
	if json.Unmarshal(reply, &w) != nil || w.PID < 1 || w.Version < oldestVersion || w.Version > newestVersion {
		return errors.New("the new program speaks another hand-over protocol; restart the gateway instead")
	}
	s.PID, s.Release = w.PID, w.Release
	s.gateway, err = os.FindProcess(w.PID)
	return err
}

func (s *Successor) sendSockets(ctx context.Context, sockets *Sockets) error {
	list, err := sockets.copySockets()
	for _, m := range list {
		if err == nil {
			err = s.send(ctx, m)
		}
		closeDescriptors(m.files)
	}
	return err
}

// sendParent connects the successor with the process that keeps the PID, if there is one.
func (s *Successor) sendParent(ctx context.Context, parent channel, keepPID bool) error {
	send := func(fd int) error { return s.send(ctx, message{name: askParent, files: []int{fd}}) }
	if parent.UnixConn != nil {
		return withDescriptor(parent, send)
	}
	if !keepPID {
		return nil
	}
	if err := adoptOrphans(); err != nil {
		return fmt.Errorf("become subreaper: %w", err)
	}
	pair, err := newSocketPair()
	if err != nil {
		return err
	}
	defer closeDescriptors(pair[1:])
	if s.descendants, err = openChannel(pair[0]); err != nil {
		return err
	}
	return send(pair[1])
}

// Load calls release, and then runs Steps.Load with the JSON form of its result. Each of the two gets one end of a
// connection for the parts of the gateway, and closes it.
func (s *Successor) Load(ctx context.Context, release func(parts net.Conn) (state any, err error)) error {
	pair, err := newSocketPair()
	if err != nil {
		return err
	}
	defer closeDescriptors(pair[1:])
	parts, err := openChannel(pair[0])
	if err != nil {
		return err
	}
	state, err := release(parts.UnixConn)
	if err != nil {
		return err
	}
	return s.send(ctx, message{askLoad, encodeJSON(state), pair[1:]})
}

// The following requests have no context: once the successor may have sessions, only its failure ends the upgrade.

// Serve runs Steps.Serve.
func (s *Successor) Serve(offer []byte) error {
	reply, err := s.request(context.Background(), message{name: askServe, data: offer})
	s.APIMoved = string(reply) == apiMoved
	return err
}

// OfferBatch runs Steps.Prepare. The sessions still belong to the caller, whatever the outcome.
func (s *Successor) OfferBatch(state []byte, files []int) error {
	return s.send(context.Background(), message{askBatch, state, files})
}

// StartBatch gives the offered sessions away, whatever the outcome. release lets go of them here. It runs before "go"
// is sent, so that the keys of a session are never usable in both processes.
func (s *Successor) StartBatch(release func()) error {
	release()
	return s.sendData(askGo, nil)
}

// Ping reports whether the successor still answers.
func (s *Successor) Ping() error { return s.sendData(askPing, nil) }

// Commit runs Steps.Commit.
func (s *Successor) Commit(outcome client.Upgrade) error {
	err := s.sendData(askCommit, encodeJSON(outcome))
	s.committed.Store(err == nil)
	return err
}

// Stop runs Steps.Stop.
func (s *Successor) Stop() error { return s.sendData(askStop, nil) }

// Close tells the successor that the old process has finished.
func (s *Successor) Close() { s.channel.Close() }

func (s *Successor) sendData(name string, data []byte) error {
	return s.send(context.Background(), message{name: name, data: data})
}

func (s *Successor) send(ctx context.Context, m message) error {
	_, err := s.request(ctx, m)
	return err
}

func (s *Successor) request(ctx context.Context, m message) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(s.broken, context.Cause(ctx)); err != nil {
		return nil, err
	}
	// Not Close: the successor would take that for a crash of this process.
	keepOpen := context.AfterFunc(ctx, func() { _ = s.channel.CloseRead() })
	defer keepOpen()
	_ = s.channel.SetDeadline(time.Now().Add(s.timeout))
	err := s.channel.writeMessage(m)
	for err == nil {
		var reply message
		if reply, err = s.channel.readMessage(); err != nil {
			break
		}
		closeDescriptors(reply.files)
		switch reply.name {
		case replyOK:
			if keepOpen() {
				return reply.data, nil
			}
			err = ctx.Err()
		case replyError:
			return nil, Refusal(reply.data)
		case replyProgress:
			err = s.channel.SetDeadline(time.Now().Add(s.timeout))
		default:
			err = errors.New("malformed message")
		}
	}
	if s.broken = context.Cause(ctx); s.broken == nil {
		s.broken = s.explainFailure(err)
	}
	return nil, s.broken
}

// usageStatus is the exit status of turnout for an unknown flag.
const usageStatus = 2

func (s *Successor) explainFailure(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("the new process made no progress for %s (upgrade.timeout)", s.timeout)
	}
	closed := slices.ContainsFunc([]error{io.EOF, io.ErrUnexpectedEOF, syscall.EPIPE, syscall.ECONNRESET},
		func(e error) bool { return errors.Is(err, e) })
	if !closed || s.committed.Load() || !s.awaitExit() {
		return fmt.Errorf("talk to the new process: %w", err)
	}
	status := s.exit.Sys().(syscall.WaitStatus)
	if s.PID == 0 && status.ExitStatus() == usageStatus {
		return errors.New("the new program rejected the command line; a release that cannot take over needs a restart")
	}
	return fmt.Errorf("the new process %s; its output is in the gateway's log", describeExit(status))
}

// awaitExit reports whether s.exit is known. A process whose disk hangs may outlive even SIGKILL.
func (s *Successor) awaitExit() bool {
	select {
	case <-s.exited():
		return s.exit != nil
	case <-time.After(s.timeout):
		return false
	}
}

// Kill ends the successor at once, so that it says goodbye to nobody.
func (s *Successor) Kill() {
	if s.gateway != nil {
		_ = s.gateway.Kill() // fails if it has ended
		_ = s.gateway.Release()
	}
	_ = s.child.Kill()
	s.awaitExit()
	s.channel.Close()
	if s.KeepsPID() {
		s.descendants.Close()
	}
}
