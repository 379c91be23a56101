package application

import (
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A broker that stops publishes its devices' wills, and delivers them when it is back. By then the devices have announced
// themselves at other members. So a retained value that crossed during a member's absence wins over one from that member's
// queue. MQTT gives neither a time, so the operator is told. This file needs the session's lock.

// maxKeptValue is the size of the largest message that the gateway keeps for a repeat.
const maxKeptValue = 512

// keepValue returns a retained message for lastWrite.repeat.
func (sh *Share) keepValue(p *packet.Publish) *packet.Publish {
	isAway := func(l *leg) bool { return l.link == nil }
	if p.Size(mqtt.V5) > maxKeptValue || p.HasExpiry() || !slices.ContainsFunc(sh.legs, isAway) {
		return nil
	}
	kept := *p
	kept.Retain = false
	return &kept
}

// demoteStaleValue lets an overtaken value cross as an ordinary message. It returns the winning value, which subscribers
// must hear again behind it, or nil.
func (sh *Share) demoteStaleValue(c *crossing) *packet.Publish {
	k, m := c.receipt.link, sh.members[c.origin]
	// Under a flood no ping finds the queue empty, so the link's age counts too.
	wasQueued := c.QoS > 0 && k.sessionPresent && k.probe.proofs == 0 && time.Since(k.began) < sh.srv.timers.hold
	if !c.Retain || !wasQueued {
		return nil
	}
	last := sh.written[string(c.Topic)]
	if m.left.IsZero() {
		sh.reportRivalValue(c, last)
		return nil
	}
	if last.origin == c.origin || last.at.Before(m.left) || last.at.After(k.began) {
		return nil
	}
	if c.Retain = false; last.sum == crc32.ChecksumIEEE(c.Payload) {
		return nil
	}
	const text = "had queued a retained value on %.128q during its outage; the value from %s counts as newer"
	sh.noteLoss(m, fmt.Sprintf(text, c.Topic, last.origin.name))
	return last.repeat
}

// reportRivalValue tells the operator if two members have queued different values while no gateway carried the topic.
func (sh *Share) reportRivalValue(c *crossing, last lastWrite) {
	if last.origin != c.origin && time.Since(last.at) < sh.srv.timers.hold && last.sum != crc32.ChecksumIEEE(c.Payload) {
		const text = "had queued a retained value on %.128q, which replaces one from %s that may be newer"
		sh.noteLoss(sh.members[c.origin], fmt.Sprintf(text, c.Topic, last.origin.name))
	}
}

// findRival returns since when earlier values on a device's topic have been on their way to replace c at its own broker,
// or zero. Such a copy can wait for seconds while the device is located. The repeat of c can then replace the writer's next
// value in turn. That has a time limit, or a fast writer would be repeated for ever.
func (sh *Share) findRival(c *crossing) time.Time {
	last := sh.written[string(c.Topic)]
	switch earlier := sh.findUnfinished(last.number); {
	case earlier == nil, sh.srv.opts.Router.DeviceKey(string(c.Topic)) == "":
	case earlier.origin != c.origin && last.sum != crc32.ChecksumIEEE(c.Payload):
		return c.mark.sent
	case time.Since(earlier.rivalled) < sh.srv.timers.hold:
		return earlier.rivalled
	}
	return time.Time{}
}

// findUnfinished returns the crossing with a number, or nil if it has ended.
func (sh *Share) findUnfinished(number uint64) *crossing {
	if sh.crossings.len() == 0 || number < (*sh.crossings.first()).number {
		return nil
	}
	if c := sh.crossings.items[sh.crossings.head+int(number-(*sh.crossings.first()).number)]; !c.isFinished() {
		return c
	}
	return nil
}
