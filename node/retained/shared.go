package retained

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	sharedTime   = 10 * time.Second // for which the copy of a shared filter counts for all devices
	overflowTime = 10 * time.Minute // after which a wildcard that matched too much is tried again
)

// copyShared copies the retained messages that the device subscribes to outside its own topics. It notes what stays
// behind as conflicts.
func (r *run) copyShared(ctx context.Context) {
	stayed, errs := make([][]string, len(r.subscribed)), make([]error, len(r.subscribed))
	var copying sync.WaitGroup
	for i, filter := range r.subscribed {
		switch {
		case strings.HasPrefix(filter, "$"), matchesAny(r.filters, filter), r.fitsOtherDevice(filter):
		case r.spansDevices(filter):
			stayed[i] = []string{filter}
		default:
			copying.Go(func() {
				stayed[i], errs[i] = r.Cache.ask(ctx, question{filter, r.From, r.To}, func() ([]string, time.Duration, error) {
					topics, err := r.copyFilter(ctx, filter)
					if hasWildcard(filter) && isOverflow(err) {
						return []string{filter}, overflowTime, nil
					}
					return topics, sharedTime, err
				})
			})
		}
	}
	copying.Wait()
	for i, filter := range r.subscribed {
		if errors.Is(errs[i], errNotStored) {
			r.dropped = true
		}
		if errs[i] != nil {
			r.stayed = append(r.stayed, filter)
		}
		r.stayed = append(r.stayed, stayed[i]...)
	}
}

// isOverflow reports whether a listing may have matched too much. A full queue drops the end marker too.
func isOverflow(err error) bool {
	return errors.Is(err, errTooLarge) || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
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

// copyFilter gives the target the values that it lacks, and returns the topics and filters that stay behind. Clients
// may write a shared topic at both brokers, so nothing says which of two values is newer, and none is replaced. The
// target gets a receipt for each copy, so that the next device does not bring back a value that was deleted since.
func (r *run) copyFilter(ctx context.Context, filter string) (stayed []string, _ error) {
	source, err := r.brokers.Exchange(ctx, r.From, Request{Filters: []string{filter}})
	if err != nil {
		return nil, err
	}
	if len(source.Unlisted) > 0 || (len(source.Messages) == 0 || hasWildcard(filter)) && !r.readsAnyTopic(ctx, r.From) {
		stayed = []string{filter}
	}
	maps.DeleteFunc(source.Messages, func(topic string, _ Message) bool {
		return isOwnTopic(topic) || r.fitsOtherDevice(topic) || matchesAny(r.filters, topic)
	})
	var names Request
	for topic := range source.Messages {
		names.Filters = append(names.Filters, topic, nameReceipt(topic))
	}
	target, err := r.brokers.Exchange(ctx, r.To, names)
	if err != nil {
		return nil, err
	}
	var values, receipts []Message
	for _, topic := range listKeys(source.Messages) {
		m := source.Messages[topic]
		receipt := Message{Topic: nameReceipt(topic), Payload: hashLevel(m.Payload), QoS: 1}
		switch old, exists := target.Messages[topic]; {
		case old.Payload == m.Payload, !exists && target.Messages[receipt.Topic].Payload == receipt.Payload:
		case exists, slices.Contains(target.Unlisted, topic), !r.readsAnyTopic(ctx, r.To):
			stayed = append(stayed, topic)
		default:
			values, receipts = append(values, m), append(receipts, receipt)
		}
	}
	for _, writes := range [][]Message{values, receipts} {
		result, err := storeMessages(ctx, r.brokers, r.To, writes, target.Messages)
		if stayed = append(stayed, result.unreadable...); err == nil && len(result.dropped) > 0 {
			err = errNotStored
		}
		if err != nil {
			return nil, err
		}
	}
	return stayed, nil
}

// readsAnyTopic reports whether a listing of shared topics can be believed. A test message below a shared filter would
// reach devices, so the channel must be allowed to read a topic that nobody uses.
func (r *run) readsAnyTopic(ctx context.Context, at fsm.Place) bool {
	hidden, err := r.findHidden(ctx, at, []string{"+/#"})
	return len(hidden) == 0 && err == nil
}

func nameReceipt(topic string) string { return ownTopics + "shared/" + hashLevel(topic) }
