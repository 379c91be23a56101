package retained

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Bounds of the retained messages of one device.
const (
	MaxMessages = 500
	MaxBytes    = 4 << 20
)

const (
	maxConnections = 4  // to one broker
	maxBatch       = 64 // requests in one round trip
	idleTime       = 10 * time.Second
	failurePause   = time.Second // after a failed connect, requests fail at once
	batchPause     = 2 * time.Millisecond
	probePeriod    = time.Minute // between two attempts to publish the markers
)

var (
	errTooLarge  = errors.New("too many retained messages, or too large ones")
	errNotStored = errors.New("the broker acknowledged a retained message and did not store it")
	errRefused   = errors.New("the broker refuses")
	errNoNode    = errors.New("the broker node was removed")
)

// Dialer opens a connection to a node, and returns the CONNECT to send, without a version.
type Dialer func(context.Context, *fsm.Cluster, fsm.Node) (net.Conn, mqtt.Connect, error)

// Store reads and writes retained messages. It keeps connections only while devices move.
type Store struct {
	tables  *fsm.Tables
	dial    Dialer
	life    context.Context
	end     context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // guards brokers and their fields
	brokers map[brokerKey]*broker
}

// brokerKey changes with the settings of the cluster.
type brokerKey struct {
	node    fsm.NodeID
	address string
	version uint64
}

type broker struct {
	cluster   *fsm.Cluster
	node      fsm.Node
	calls     chan *call
	gathering chan struct{} // full while a worker takes the next batch

	workers, users int
	failure        error
	failed         time.Time
	markerDenied   time.Time
	splitUntil     time.Time // a request may have broken its batch, so each goes alone for a while
}

// call is a Request in progress. A worker owns it until it closes done.
type call struct {
	Request
	ctx     context.Context
	listing Listing
	values  int // in the listing, and their bytes
	bytes   int
	err     error
	done    chan struct{}
}

func newCall(ctx context.Context, r Request) *call {
	return &call{Request: r, ctx: ctx, listing: Listing{Messages: map[string]Message{}}, done: make(chan struct{})}
}

// NewStore returns a Store, which must be closed.
func NewStore(tables *fsm.Tables, dial Dialer) *Store {
	s := &Store{tables: tables, dial: dial, brokers: map[brokerKey]*broker{}}
	s.life, s.end = context.WithCancel(context.Background())
	return s
}

// Close ends all connections.
func (s *Store) Close() {
	s.mu.Lock()
	s.end()
	s.mu.Unlock()
	s.running.Wait()
}

// Exchange implements Brokers.
func (s *Store) Exchange(ctx context.Context, at fsm.Place, r Request) (Listing, error) {
	r.sharedTopics = s.tables.Topology().SharedTopics
	c := newCall(ctx, r)
	if len(r.Publish)+len(r.Filters) == 0 {
		return c.listing, nil
	}
	b, err := s.useBroker(at)
	if err != nil {
		return Listing{}, err
	}
	defer s.update(func() { b.users-- })
	for calls := b.calls; ; {
		select {
		case calls <- c:
			calls = nil
		case <-c.done:
			return c.listing, c.err
		case <-ctx.Done():
			return Listing{}, ctx.Err()
		case <-s.life.Done():
			return Listing{}, net.ErrClosed
		}
	}
}

func (s *Store) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// useBroker adds a user to the broker of a place, and a worker if it needs one.
func (s *Store) useBroker(at fsm.Place) (*broker, error) {
	cluster, node := s.tables.Topology().ResolvePlace(at)
	if cluster == nil {
		return nil, errNoNode
	}
	key := brokerKey{node.ID, node.Address, cluster.Version}
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.brokers[key]
	switch {
	case s.life.Err() != nil:
		return nil, net.ErrClosed
	case b == nil:
		b = &broker{cluster: cluster, node: node, calls: make(chan *call), gathering: make(chan struct{}, 1)}
		s.brokers[key] = b
	case time.Since(b.failed) < failurePause:
		return nil, b.failure
	}
	if b.users++; b.workers < min(b.users, maxConnections) {
		b.workers++
		s.running.Go(func() { s.serveBroker(key, b) })
	}
	return b, nil
}

// serveBroker answers calls over one connection, until the broker has been idle for a while.
func (s *Store) serveBroker(key brokerKey, b *broker) {
	var conn *connection
	for {
		if batch := s.gatherBatch(b); len(batch) > 0 {
			conn = s.answerBatch(b, conn, batch)
			continue
		}
		conn.close()
		if conn = nil; s.retireWorker(key, b) {
			return
		}
	}
}

func (s *Store) retireWorker(key brokerKey, b *broker) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.users > 0 && s.life.Err() == nil {
		return false
	}
	if b.workers--; b.workers == 0 {
		delete(s.brokers, key)
	}
	return true
}

func (s *Store) gatherBatch(b *broker) (batch []*call) {
	timer := time.NewTimer(idleTime)
	defer timer.Stop()
	b.gathering <- struct{}{}
	defer func() { <-b.gathering }()
	for split := false; len(batch) < maxBatch && !split; {
		select {
		case c := <-b.calls:
			if batch = append(batch, c); len(batch) == 1 {
				timer.Reset(batchPause)
				s.update(func() { split = time.Now().Before(b.splitUntil) })
			}
		case <-timer.C:
			return batch
		case <-s.life.Done():
			return batch
		}
	}
	return batch
}

// answerBatch returns the connection for the next batch. Both connections may be nil.
func (s *Store) answerBatch(b *broker, conn *connection, batch []*call) *connection {
	err := net.ErrClosed
	if conn != nil {
		err = conn.exchange(batch)
	}
	if err != nil { // the broker may have restarted since the last batch
		conn.close()
		if conn, err = s.connect(b); err != nil {
			s.update(func() { b.failure, b.failed = err, time.Now() })
		} else if err = conn.exchange(batch); err != nil {
			s.update(func() { b.splitUntil = time.Now().Add(idleTime) })
			conn.close()
			conn = nil
		}
	}
	for _, c := range batch {
		if c.err == nil {
			c.err = err
		}
		close(c.done)
	}
	return conn
}

func (s *Store) connect(b *broker) (*connection, error) {
	conn, err := s.logIn(b)
	var denied bool
	if s.update(func() { denied = time.Since(b.markerDenied) < probePeriod }); err != nil || denied {
		return conn, err
	}
	if err = conn.probeMarkers(); err == nil {
		return conn, nil
	}
	if conn.close(); !errors.Is(err, errMarkerDenied) {
		return nil, err
	}
	if conn, err = s.logIn(b); err == nil {
		s.update(func() { b.markerDenied = time.Now() })
	}
	return conn, err
}

// logIn tries MQTT 5, which keeps the properties of messages, and then MQTT 3.1.1.
func (s *Store) logIn(b *broker) (conn *connection, err error) {
	ctx, cancel := context.WithTimeout(s.life, answerWait)
	defer cancel()
	for _, version := range []mqtt.Version{mqtt.V5, mqtt.V311} {
		socket, login, dialErr := s.dial(ctx, b.cluster, b.node)
		if dialErr != nil {
			return nil, dialErr
		}
		login.Version = version
		if conn, err = openConnection(s.life, socket, login); err == nil {
			break
		}
	}
	return conn, err
}
