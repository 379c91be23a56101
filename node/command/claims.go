package command

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	keepersPerID = 3
	// pendingLimit is the age of a claim at which a repeat stops waiting for its result.
	pendingLimit = 12 * time.Second
	pendingPause = 100 * time.Millisecond
	// maxResultBytes limits a stored result, and so the reply in it.
	maxResultBytes = 4 << 10
)

const (
	detailPending   = "an earlier try with this ID has no outcome; its gateway may have failed. Nothing was sent again"
	detailUnchecked = "; too few gateways answered to rule out another message with this ID"
)

// idClaims lets only one try send the message of an ID.
type idClaims struct {
	life    context.Context
	running *sync.WaitGroup
	network Network
	roster  func() []fsm.Gateway
	local   *Keeper

	mu    sync.Mutex // guards links
	links map[fsm.GatewayID]*keeperLink
}

// sendOnce calls send, unless another try has done so. Then it returns the result of that try.
func (c *idClaims) sendOnce(
	ctx context.Context, key fsm.DeviceKey, cmd api.Command, send func() client.CommandResult,
) client.CommandResult {
	if cmd.IDSource == api.IDOfBatch {
		return send()
	}
	name := sha256.Sum256([]byte(cmd.ID + "\x00" + string(key)))
	r := keeperRequest{
		Name:    [2]uint64{binary.BigEndian.Uint64(name[:]), binary.BigEndian.Uint64(name[8:])},
		Payload: hashMessage(cmd), Try: rand.Uint64(),
	}
	keepers := c.listKeepers(r.Name[0])
	if cmd.IDSource == api.IDOfGateway { // nobody else has it yet, so the command waits for no keeper
		result := send()
		c.settleID(keepers, r, encodeResult(result))
		return result
	}
	for {
		answer, granted := c.claimID(keepers, r)
		if answer.Status == statusFree {
			result := send()
			if result.Outcome != client.OutcomeRejected && !hasMajority(keepers, granted) {
				result.Detail += detailUnchecked
			}
			awaitAnswers(c.settleID(keepers, r, encodeResult(result)))
			return result
		}
		awaitAnswers(c.settleID(granted, r, answer.Result)) // which also repairs a keeper that has restarted
		if answer.Status != statusPending || answer.Age > pendingLimit+cmd.WaitReply {
			return explainRefusal(answer)
		}
		select {
		case <-time.After(pendingPause + rand.N(pendingPause)):
		case <-ctx.Done():
			return explainRefusal(answer)
		}
	}
}

// hashMessage tells the messages of one ID apart. For a plain command it is the hash of the payload, as in all releases.
func hashMessage(cmd api.Command) uint64 {
	hash := xxhash.Sum64(cmd.Payload)
	if cmd.Retain || cmd.Subtopic != "" {
		hash = xxhash.Sum64(fmt.Appendf(nil, "%d %t %s", hash, cmd.Retain, cmd.Subtopic))
	}
	return hash
}

// listKeepers ranks the roster by rendezvous hashing. This gateway is added, so that it knows its own commands even if
// it reaches nobody.
func (c *idClaims) listKeepers(hash uint64) []fsm.GatewayID {
	score := func(id fsm.GatewayID) uint64 {
		var room [64]byte
		return xxhash.Sum64(append(binary.BigEndian.AppendUint64(room[:0], hash), id...))
	}
	roster, best := c.roster(), make([]fsm.GatewayID, 0, keepersPerID+1)
	for i := range roster {
		best = append(best, roster[i].ID)
		slices.SortFunc(best, func(a, b fsm.GatewayID) int { return cmp.Compare(score(a), score(b)) })
		best = best[:min(len(best), keepersPerID)]
	}
	if self := c.network.ID(); !slices.Contains(best, self) {
		best = append(best, self)
	}
	return best
}

// hasMajority reports whether most of the keepers that all gateways agree on have granted a claim.
func hasMajority(keepers, granted []fsm.GatewayID) bool {
	common, votes := keepers[:min(len(keepers), keepersPerID)], 0
	for _, id := range granted {
		if slices.Contains(common, id) {
			votes++
		}
	}
	return 2*votes > len(common)
}

// claimID asks the keepers in their order, so the first one that two tries both reach decides between them. After a
// refusal it only looks whether a later keeper has the result.
func (c *idClaims) claimID(keepers []fsm.GatewayID, r keeperRequest) (verdict keeperAnswer, granted []fsm.GatewayID) {
	r.Action = actionClaim
	for _, id := range keepers {
		a := <-c.askKeeper(id, r)
		if a.Status > verdict.Status || a.Status == verdict.Status && a.Age > verdict.Age {
			verdict = a
		}
		switch {
		case a.Status == statusSettled:
			return verdict, granted
		case a.Status > statusFree:
			r.Action = actionPeek
		case a.Status == statusFree && r.Action == actionClaim:
			granted = append(granted, id)
		}
	}
	return verdict, granted
}

// settleID gives keepers the result. Without one it frees the ID.
func (c *idClaims) settleID(keepers []fsm.GatewayID, r keeperRequest, result string) (answers []<-chan keeperAnswer) {
	r.Action, r.Result = actionSettle, result
	if result == "" {
		r.Action = actionRelease
	}
	for _, id := range keepers {
		answers = append(answers, c.askKeeper(id, r))
	}
	return answers
}

func awaitAnswers(answers []<-chan keeperAnswer) {
	for _, a := range answers {
		<-a
	}
}

// encodeResult returns what a repeat gets. That is nothing after a rejection: the command may be tried again.
func encodeResult(r client.CommandResult) string {
	if r.Outcome == client.OutcomeRejected {
		return ""
	}
	b, _ := json.Marshal(r) // strings always encode
	if len(b) > maxResultBytes {
		r.Reply, r.NoReply = nil, "the first try got a reply, which was too large to keep"
		b, _ = json.Marshal(r)
	}
	return string(b)
}

// explainRefusal returns the result of a try that did not get the ID.
func explainRefusal(a keeperAnswer) (r client.CommandResult) {
	switch {
	case a.Status == statusOtherPayload:
		return rejectCommand("the command id was used for another payload, subtopic or retain flag")
	case a.Status == statusFull:
		return rejectCommand("a gateway has no room for more command IDs; it keeps each for 10 minutes")
	case json.Unmarshal([]byte(a.Result), &r) != nil:
		r = client.CommandResult{Outcome: client.OutcomeUnknown, Detail: detailPending}
	}
	r.Repeated = true
	return r
}
