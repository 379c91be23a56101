package retained

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	sharedTime   = time.Second      // for which the copy of a shared filter counts for all devices
	overflowTime = 10 * time.Minute // after which a wildcard that matched too much is tried again
	maxStrikes   = 3                // failed copies of a filter in a row, after which the filter counts as the cause
)

// copyShared copies the retained messages that the device subscribes to outside its own topics. It notes what stays
// behind as conflicts. An error means that a broker did not answer, so the copy must be repeated.
func (r *run) copyShared(ctx context.Context, from fsm.Place) (failure error) {
	stayed, errs := make([][]string, len(r.subscribed)), make([]error, len(r.subscribed))
	var copying sync.WaitGroup
	for i, filter := range r.subscribed {
		switch {
		case strings.HasPrefix(filter, "$"), matchesAny(r.filters, filter), r.fitsOtherDevice(filter), r.crossesFrom(from, filter):
		case r.spansDevices(filter):
			stayed[i] = []string{filter}
		default:
			copying.Go(func() { stayed[i], errs[i] = r.copyFilterOnce(ctx, from, filter) })
		}
	}
	copying.Wait()
	for i, filter := range r.subscribed {
		if errors.Is(errs[i], errNotStored) {
			r.dropped = true
		}
		if isAnswer(errs[i]) {
			r.stayed = append(r.stayed, filter)
		} else if errs[i] != nil {
			failure = fmt.Errorf("copy %.200q: %w", filter, errs[i])
		}
		r.stayed = append(r.stayed, stayed[i]...)
	}
	return failure
}

// copyFilterOnce is copyFilter, unless the copy of another device has just done that.
func (r *run) copyFilterOnce(ctx context.Context, from fsm.Place, filter string) (stayed []string, _ error) {
	q := question{filter, from, r.To}
	return r.Cache.ask(ctx, q, func() ([]string, time.Duration, error) {
		stayed, err := r.copyFilter(ctx, from, filter)
		switch {
		case hasWildcard(filter) && errors.Is(err, errTooLarge):
			return []string{filter}, overflowTime, nil
		case err == nil, isAnswer(err):
			r.Cache.clearStrikes(q)
		case !mayBeCause(filter, err) || r.Cache.addStrike(q) < maxStrikes:
		case isTimeout(err):
			return []string{filter}, overflowTime, nil
		default:
			return []string{filter}, sharedTime, nil
		}
		return stayed, sharedTime, err
	})
}

// isAnswer reports whether an error says what a broker has done with a request.
func isAnswer(err error) bool {
	return errors.Is(err, errTooLarge) || errors.Is(err, errNotStored) || errors.Is(err, errRefused)
}

// mayBeCause reports whether a filter can explain an error of brokers that have just listed the device's own topics.
// A wildcard can fill the broker's queue, which then drops the end marker. Some brokers close the connection instead
// of refusing a topic.
func mayBeCause(filter string, err error) bool {
	return !errors.Is(err, context.Canceled) && (hasWildcard(filter) || !isTimeout(err))
}

func isTimeout(err error) bool {
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
}

// spansDevices reports whether a wildcard may stand for the keys of devices. Listing it would fetch the values and the
// traffic of a whole broker.
func (r *run) spansDevices(filter string) bool {
	i := strings.IndexAny(filter, "+#")
	return i >= 0 && slices.ContainsFunc(r.templates, func(t fsm.TopicTemplate) bool {
		beforeKey, _, _ := strings.Cut(string(t), "{key}")
		return i <= len(beforeKey) && strings.HasPrefix(beforeKey, filter[:i])
	})
}

// sharedValues are the retained messages of one broker for a shared filter.
type sharedValues struct {
	Listing
	place fsm.Place
}

// readReceipt returns the version that the broker had after the last copy of a topic. Its Count is 0 if there was none.
func (v *sharedValues) readReceipt(topic string) (receipt version, changed bool) {
	if json.Unmarshal([]byte(v.Messages[nameReceipt(topic)].Payload), &receipt) != nil {
		receipt = version{}
	}
	return receipt, receipt.Digest != digestPayload(v.Messages[topic].Payload)
}

func (v *sharedValues) listReceiptChange(topic string, next version) []Message {
	if old, _ := v.readReceipt(topic); old == next {
		return nil
	}
	payload, _ := json.Marshal(next) // it has only numbers
	return []Message{{Topic: nameReceipt(topic), Payload: string(payload), QoS: 1}}
}

// listShared returns the values of both brokers with their receipts, and the topics that either one has.
func (r *run) listShared(ctx context.Context, from fsm.Place, filter string) (both [2]sharedValues, _ []string, err error) {
	first, topics := Request{Filters: []string{filter}}, map[string]bool{}
	if isExact(filter) {
		first.Filters = append(first.Filters, nameReceipt(filter))
	}
	for i, place := range []fsm.Place{from, r.To} {
		both[i].place = place
		if both[i].Listing, err = r.brokers.Exchange(ctx, place, first); err != nil {
			return both, nil, err
		}
		if isExact(filter) && len(both[0].Messages) == 0 {
			return both, nil, nil
		}
		for topic := range both[i].Messages {
			if !isOwnTopic(topic) && !r.fitsOtherDevice(topic) && !matchesAny(r.filters, topic) && !r.crossesFrom(from, topic) {
				topics[topic] = true
			}
		}
	}
	var names Request
	for topic := range topics {
		names.Filters = append(names.Filters, nameReceipt(topic))
	}
	for i := 0; i < len(both) && hasWildcard(filter) && len(topics) > 0; i++ {
		receipts, err := r.brokers.Exchange(ctx, both[i].place, names)
		if err != nil {
			return both, nil, err
		}
		maps.Copy(both[i].Messages, receipts.Messages)
	}
	return both, listKeys(topics), nil
}

// copyFilter brings the changes of a source to the target, and returns the topics and filters that stay behind.
//
// Clients may write a shared topic at both brokers. So each copy leaves a numbered receipt at both, and the target's value
// is replaced or deleted only if it has not changed since its receipt, and the source is ahead of that.
func (r *run) copyFilter(ctx context.Context, from fsm.Place, filter string) (stayed []string, _ error) {
	both, topics, err := r.listShared(ctx, from, filter)
	if err != nil {
		return nil, err
	}
	source, target := &both[0], &both[1]
	var needed []*sharedValues // the listings in which a missing value must mean something
	if _, named := source.Messages[filter]; !named {
		needed = append(needed, source)
	}
	if len(topics) > 0 {
		needed = append(needed, target)
	}
	for _, v := range needed {
		if believed, err := r.believesListing(ctx, v, filter); err != nil {
			return nil, err
		} else if !believed {
			return []string{filter}, nil
		}
	}
	var values, sourceReceipts, targetReceipts []Message
	for _, topic := range topics {
		m := cmp.Or(source.Messages[topic], Message{Topic: topic, QoS: 1})
		latest, sourceChanged := source.readReceipt(topic)
		had, targetChanged := target.readReceipt(topic)
		if sourceChanged {
			latest = latest.change(digestPayload(m.Payload), foreign)
		}
		switch {
		case target.Messages[topic].Payload == m.Payload:
			latest.Count = max(latest.Count, had.Count)
		case !sourceChanged && latest.Count <= had.Count: // the source has nothing new
			continue
		case targetChanged || latest.Count <= had.Count:
			stayed = append(stayed, topic)
			continue
		default:
			values = append(values, m)
		}
		sourceReceipts = append(sourceReceipts, source.listReceiptChange(topic, latest)...)
		targetReceipts = append(targetReceipts, target.listReceiptChange(topic, latest)...)
	}
	for _, step := range []struct {
		at     *sharedValues
		writes []Message
	}{{target, values}, {target, targetReceipts}, {source, sourceReceipts}} {
		result, err := storeMessages(ctx, r.brokers, step.at.place, step.writes, step.at.Messages)
		switch {
		case err != nil:
			return nil, err
		case len(result.dropped) > 0:
			return nil, errNotStored
		case len(result.unreadable) > 0:
			return append(stayed, filter), nil
		}
	}
	return stayed, nil
}

// believesListing reports whether a listing of shared topics can be believed. A test message below a shared filter
// would reach devices, so the channel must be allowed to read a topic that nobody uses.
func (r *run) believesListing(ctx context.Context, v *sharedValues, filter string) (bool, error) {
	if slices.Contains(v.Unlisted, filter) {
		return false, nil
	}
	hidden, err := r.findHidden(ctx, v.place, []string{"+/#"})
	return len(hidden) == 0, err
}

func nameReceipt(topic string) string { return ownTopics + "shared/" + hashLevel(topic) }
