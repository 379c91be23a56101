package application

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Claim is what gateways tell each other about a connection, to agree on which instance has a session.
type Claim struct {
	ID fsm.ApplicationID `cbor:"1,keyasint"`
	// Epoch is larger than that of every earlier connection that its gateway could learn of. The largest wins.
	Epoch          uint64            `cbor:"2,keyasint"`
	Stage          ClaimStage        `cbor:"3,keyasint"`
	BrokerClientID string            `cbor:"4,keyasint"`
	Clusters       []fsm.ClusterName `cbor:"5,keyasint"`
}

// ClaimStage says how far a connection has come.
type ClaimStage uint8

// The stages of a claim.
const (
	ClaimUnproven ClaimStage = iota // no broker has checked the credentials; it affects nobody
	ClaimPending                    // one broker has accepted it; older connections leave that broker alone
	ClaimAccepted                   // older connections end
)

// AnswerClaim ends the connections that c replaces, and returns the proven claims to the same client identifier.
func (srv *Server) AnswerClaim(c Claim) (others []Claim) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	for s := range srv.sessions {
		switch own := s.claim; {
		case own.ID.ClientID != c.ID.ClientID || own.Stage == ClaimUnproven:
		case c.Stage == ClaimAccepted && own.ID == c.ID && own.Epoch < c.Epoch:
			s.end(endTakenOver)
		default:
			others = append(others, own)
		}
	}
	return others
}

func (s *session) readClaim() Claim {
	s.srv.mu.Lock()
	defer s.srv.mu.Unlock()
	return s.claim
}

func (s *session) raiseClaim(stage ClaimStage) {
	s.srv.mu.Lock()
	defer s.srv.mu.Unlock()
	s.claim.Stage = max(s.claim.Stage, stage)
}

func (s *session) exchangeClaims(ctx context.Context, own Claim) []Claim {
	others := s.srv.AnswerClaim(own)
	if len(s.connect.ClientID) == 0 && s.expiry == 0 {
		return others // the identifier is random, and nobody will resume it
	}
	ctx, cancel := context.WithTimeout(ctx, s.srv.timers.ask)
	defer cancel()
	return append(others, s.srv.opts.AskGateways(ctx, own)...)
}

// prepareClaim chooses the epoch, and the client identifier for the brokers.
func (s *session) prepareClaim() {
	own := Claim{ID: s.key, Clusters: s.listener.Clusters, Epoch: uint64(time.Now().UnixNano())}
	others := s.exchangeClaims(s.ctx, own)
	for _, a := range s.srv.opts.Tables.Topology().Applications {
		if a.ID.ClientID == s.key.ClientID {
			others = append(others,
				Claim{ID: a.ID, Epoch: a.Connection, BrokerClientID: a.BrokerClientID, Clusters: a.Clusters})
		}
	}
	for _, other := range others {
		own.Epoch = max(own.Epoch, other.Epoch+1+rand.Uint64N(1<<20)) // two successors of one connection must differ
	}
	own.BrokerClientID = chooseBrokerClientID(own, others)
	s.srv.mu.Lock()
	defer s.srv.mu.Unlock()
	s.claim = own
}

// chooseBrokerClientID returns "" to keep the application's identifier, which access rules of brokers may name. But
// brokers tell sessions apart by it alone, so it gets a suffix if another user or listener has it at the same broker.
func chooseBrokerClientID(own Claim, others []Claim) (id string) {
	for _, other := range slices.Backward(others) { // records first
		if other.ID == own.ID {
			return other.BrokerClientID
		}
		isCommon := func(c fsm.ClusterName) bool { return c == fsm.AllClusters || c.In(other.Clusters) }
		if other.BrokerClientID == "" && slices.ContainsFunc(own.Clusters, isCommon) {
			sum := sha256.Sum256([]byte(own.ID.Listener + "\x00" + own.ID.User))
			id = fmt.Sprintf("%s-%x", own.ID.ClientID, sum[:6])
		}
	}
	return id
}

// compareClaims ends the older instances, or this one, and reports whether a newer one exists.
func (s *session) compareClaims(ctx context.Context) (superseded bool) {
	if s.share != nil {
		return false // gateways agree among themselves on who carries it
	}
	own := s.readClaim()
	for _, other := range s.exchangeClaims(ctx, own) {
		switch {
		case other.ID == own.ID && other.Epoch > own.Epoch:
			if superseded = true; other.Stage == ClaimAccepted {
				s.end(endTakenOver)
			}
		case s.expiry == 0 && own.BrokerClientID == "" && other.Epoch < own.Epoch && other.ID != own.ID &&
			chooseBrokerClientID(own, []Claim{other}) != "":
			s.end(endTakenOver) // two users came at the same moment; this one gets a suffix when it returns
		}
	}
	return superseded
}
