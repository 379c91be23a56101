package application

import (
	"errors"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const silentShare = "the broker granted a $share filter and has delivered nothing for it; " +
	"most brokers without MQTT 5 treat $share as an ordinary topic"

// exchange is a SUBSCRIBE or UNSUBSCRIBE for one filter on one link. This file needs the session's lock.
type exchange struct {
	link           *link
	kind           mqtt.PacketType
	text           string
	code           byte
	answered, lost bool
}

// restoreSubscriptions brings a broker up to date. Session Present does not say which filters it has.
func (k *link) restoreSubscriptions() {
	for text := range k.leg.owesUnsubscribe {
		k.unsubscribe(text)
	}
	for _, f := range k.session.subs.filters {
		k.subscribeAgain(f)
	}
	k.updateSubscribed()
}

// subscribeAgain asks for retained messages only if the filter is new to the broker.
func (k *link) subscribeAgain(f fsm.ApplicationFilter) *exchange {
	f.RetainHandling = max(f.RetainHandling, 1)
	return k.subscribe(f)
}

func (k *link) hasSubscriptionIDs() bool {
	return k.version == mqtt.V5 && !isOff(k.offers.SubIDAvailable)
}

func (k *link) subscribe(f fsm.ApplicationFilter) *exchange {
	e := &exchange{link: k, kind: mqtt.SUBSCRIBE, text: f.Filter}
	switch _, shared := packet.CutShare(f.Filter); {
	case k.session.share != nil && k.version != mqtt.V5: // without No Local and marks, each copy would come back
		k.settleExchange(e, f.QoS)
	case shared && isOff(k.offers.SharedSubAvailable):
		k.settleExchange(e, packet.CodeSharedUnsupported)
	case strings.ContainsAny(f.Filter, "+#") && isOff(k.offers.WildcardSubAvailable):
		k.settleExchange(e, packet.CodeWildcardsUnsupported)
	default:
		k.leg.collects = true
		k.noteSubscribe()
		k.sendExchange(e, f)
	}
	return e
}

func (k *link) unsubscribe(text string) *exchange {
	e := &exchange{link: k, kind: mqtt.UNSUBSCRIBE, text: text}
	delete(k.denied, text)
	k.sendExchange(e, fsm.ApplicationFilter{})
	return e
}

func (k *link) sendExchange(e *exchange, f fsm.ApplicationFilter) {
	const maxExchanges = 60_000 // leaves packet identifiers for messages
	if e.lost = len(k.requests) >= maxExchanges; e.lost {
		k.stop(errors.New("the broker does not answer subscriptions"))
		return
	}
	r := packet.Request{Type: e.kind, ID: k.takeID(), Filters: []packet.Filter{{
		Text: e.text, QoS: f.QoS, NoLocal: f.NoLocal, RetainAsPublished: f.RetainAsPublished,
		RetainHandling: f.RetainHandling,
	}}}
	if k.hasSubscriptionIDs() {
		r.SubscriptionID = k.session.chooseSubscriptionID(f)
	}
	k.requests[r.ID] = e
	k.wakeIfPaused()
	k.out.buffer = r.Append(k.out.buffer, k.version)
	k.out.wake()
}

func (k *link) settleExchange(e *exchange, code byte) {
	if e.answered, e.code = true, code; e.kind == mqtt.SUBSCRIBE {
		k.noteSuback()
	}
	switch _, wanted := k.session.subs.filters[e.text]; {
	case e.kind == mqtt.UNSUBSCRIBE:
		delete(k.leg.owesUnsubscribe, e.text)
	case wanted && code >= mqtt.CodeUnspecifiedError:
		k.denied[e.text] = code
	default:
		if delete(k.denied, e.text); strings.HasPrefix(e.text, "$share/") {
			k.leg.noteGroupFilter()
		}
	}
	k.session.changed.Broadcast()
	k.updateSubscribed()
}

func (k *link) updateSubscribed() {
	if len(k.requests) == 0 {
		k.leg.subscribed = len(k.denied) == 0 && (k.shares || !k.session.subs.anyShared)
		if k.leg.deaf && k.leg.subscribed {
			k.leg.deaf, k.leg.hearsSince = false, time.Now().Add(clockMargin)
		}
		k.noteEmptied()
		k.session.noteChange()
	}
}
