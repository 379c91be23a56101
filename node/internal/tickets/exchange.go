package tickets

import (
	"context"
	"crypto/hpke"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

const (
	firstRetry = 250 * time.Millisecond
	// repairInterval is how often a gateway compares its keys with one other. That spreads a key whose owner was lost
	// before it had reached all gateways.
	repairInterval = time.Minute
	hpkeInfo       = "turnout ticket keys"
)

var keysCall = rpc.Method[keysRequest, keysReply]{Name: "ticket-keys", Codec: rpc.NewCBOR(maxKeys)}

type keysRequest struct {
	// PublicKey serves this one request. The reply is encrypted for it (RFC 9180), because the link may have no TLS.
	PublicKey []byte   `cbor:"1,keyasint"`
	Known     []uint64 `cbor:"2,keyasint"`
	// FetchFrom names the caller, if the receiver should fetch the keys that it lacks in return.
	FetchFrom fsm.GatewayID `cbor:"3,keyasint,omitempty"`
}

type keysReply struct {
	Sealed      []byte `cbor:"1,keyasint,omitempty"` // the keys that the caller lacks
	FetchFailed bool   `cbor:"2,keyasint,omitempty"`
}

// Exchange rotates a gateway's keys and shares them with the other gateways.
type Exchange struct {
	Keys   *Keys
	Asker  rpc.Asker
	Self   func() fsm.GatewayID
	Roster func() []fsm.GatewayID
	// AwaitChange returns when the roster may have changed since it last returned, or when ctx ends.
	AwaitChange func(ctx context.Context)
}

// Register adds the call and the metric. A gateway without resumption answers like a release that lacks the call.
func (e *Exchange) Register(mux rpc.Mux, metrics prometheus.Registerer) error {
	if e.Keys.lifetime > 0 {
		keysCall.Serve(mux, e.answerKeys)
	}
	return metrics.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "turnout_tls_ticket_keys", Help: "Keys for session tickets that this gateway knows.",
	}, func() float64 { return float64(len(e.Keys.listIDs())) }))
}

// Run works until ctx ends. Without resumption it returns at once.
func (e *Exchange) Run(ctx context.Context) {
	current := map[fsm.GatewayID]bool{} // gateways that need no exchange
	retry, repaired := firstRetry, time.Now()
	for e.Keys.lifetime > 0 && ctx.Err() == nil {
		if e.Keys.rotateIfDue() {
			clear(current)
		}
		others := slices.DeleteFunc(e.Roster(), func(id fsm.GatewayID) bool { return id == e.Self() })
		if len(others) > 0 && time.Since(repaired) >= repairInterval {
			delete(current, others[rand.IntN(len(others))])
			repaired = time.Now()
		}
		pause := min(repairInterval, e.Keys.rotationInterval())
		if e.exchangeWith(ctx, others, current) {
			retry = firstRetry
		} else {
			pause = min(pause, retry)
			retry = 2 * pause
		}
		waiting, cancel := context.WithTimeout(ctx, pause)
		e.AwaitChange(waiting)
		cancel()
	}
}

// exchangeWith brings the gateways up to date that are not current. It reports whether all of them are now.
func (e *Exchange) exchangeWith(ctx context.Context, ids []fsm.GatewayID, current map[fsm.GatewayID]bool) bool {
	ids = slices.DeleteFunc(ids, func(id fsm.GatewayID) bool { return current[id] })
	missing := rpc.Each(ctx, ids, func(ctx context.Context, id fsm.GatewayID) error {
		err := e.fetchKeys(ctx, id, e.Self())
		if errors.Is(err, fsm.ErrUnsupported) { // that gateway calls us when it starts with resumption
			return nil
		}
		return err
	})
	for _, id := range ids {
		current[id] = !slices.Contains(missing, id)
	}
	return len(missing) == 0
}

func (e *Exchange) fetchKeys(ctx context.Context, id, fetchFrom fsm.GatewayID) error {
	private, err := hpke.MLKEM768P256().GenerateKey()
	if err != nil {
		return fmt.Errorf("generate key: %w", err)
	}
	reply, err := keysCall.Ask(ctx, e.Asker, id, keysRequest{private.PublicKey().Bytes(), e.Keys.listIDs(), fetchFrom})
	if err != nil {
		return err
	}
	if len(reply.Sealed) > 0 {
		data, err := hpke.Open(private, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(hpkeInfo), reply.Sealed)
		if err != nil {
			return fmt.Errorf("decrypt keys: %w", err)
		}
		e.Keys.Import(data)
		clear(data)
	}
	if reply.FetchFailed {
		return errors.New("the other gateway could not fetch our keys")
	}
	return nil
}

func (e *Exchange) answerKeys(ctx context.Context, r keysRequest) (reply keysReply, _ error) {
	public, err := hpke.MLKEM768P256().NewPublicKey(r.PublicKey)
	if err != nil {
		return reply, fsm.NewError(fsm.CodeInvalid, "public_key", "is malformed")
	}
	isNew := func(id uint64) bool { _, known := e.Keys.findKey(id); return !known }
	if r.FetchFrom != "" && slices.ContainsFunc(r.Known, isNew) {
		ctx, cancel := context.WithTimeout(ctx, rpc.DefaultTimeout/2) // the caller should still get its reply
		defer cancel()
		reply.FetchFailed = e.fetchKeys(ctx, r.FetchFrom, "") != nil
	}
	if data := e.Keys.Export(r.Known...); len(data) > 0 {
		reply.Sealed, err = hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(hpkeInfo), data)
		clear(data)
	}
	return reply, err
}
