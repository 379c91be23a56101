package sharing

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

// Without a quorum, only this gateway knows that a member misses messages. If the gateway stops and the broker returns first,
// no other can find out. So the gateway notes such members on its own disk, and raises the alarm after its next start.

const maxUnwrittenBytes = 16 << 20

// unwrittenMember is a member whose outage or loss the tables lack.
type unwrittenMember struct{ Filter, Name string }

// unwritten keeps the file up to date. The goroutine of Run owns it.
type unwritten struct {
	file string // empty: none
	// members has the time at which the Share that knew of each one ended, or zero while it runs.
	members map[unwrittenMember]time.Time
	shares  map[string]*application.Share // at the last update, by filter
	unsaved bool
	failing bool // the last write has failed

	unreadable error // why the file could not be read at the time loaded, until save forgets that like a loss
	loaded     time.Time
}

// load goes on without a file that it cannot read, because that must not keep the topics from running.
func (u *unwritten) load(file string) {
	*u = unwritten{file: file, members: map[unwrittenMember]time.Time{}, shares: map[string]*application.Share{}}
	var saved []unwrittenMember
	text, err := durable.ReadFile(file, maxUnwrittenBytes)
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		u.unreadable, u.loaded = err, time.Now()
	}
	for _, m := range saved {
		u.members[m] = time.Now()
	}
}

// update follows one topic. share is nil unless this gateway carries it.
func (u *unwritten) update(filter string, share *application.Share, members []application.MemberStatus) {
	for m, ended := range u.members {
		if m.Filter == filter && ended.IsZero() && share != u.shares[filter] {
			u.members[m] = time.Now()
		}
	}
	if u.shares[filter] = share; share == nil {
		delete(u.shares, filter)
	}
	for _, status := range members {
		m := unwrittenMember{filter, status.Name}
		switch ended, known := u.members[m]; {
		case status.Unwritten && !known:
			u.members[m], u.unsaved = time.Time{}, true
		case status.Unwritten && !ended.IsZero():
			u.members[m] = time.Now()
		case !status.Unwritten && known && ended.IsZero():
			delete(u.members, m)
			u.unsaved = true
		}
	}
}

// listLost returns the members of a topic whose Share has ended without a note.
func (u *unwritten) listLost(filter string) (names []string) {
	for m, ended := range u.members {
		if m.Filter == filter && !ended.IsZero() {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// save forgets old losses and those of other topics, and writes the changes. After a failure, the next call tries again.
// It returns only the first error in a row.
func (u *unwritten) save(isShared func(filter string) bool) error {
	if u.unreadable != nil && time.Since(u.loaded) >= lossMemory {
		u.unreadable, u.unsaved = nil, true
	}
	maps.DeleteFunc(u.shares, func(filter string, _ *application.Share) bool { return !isShared(filter) })
	for m, ended := range u.members {
		if ended.IsZero() && !isShared(m.Filter) || !ended.IsZero() && time.Since(ended) >= lossMemory {
			delete(u.members, m)
			u.unsaved = true
		}
	}
	if !u.unsaved || u.file == "" {
		return nil
	}
	text, _ := json.Marshal(slices.Collect(maps.Keys(u.members))) // it has only strings
	err, wasFailing := durable.WriteFile(u.file, text), u.failing
	if u.unsaved, u.failing = err != nil, err != nil; wasFailing {
		return nil
	}
	return err
}
