package session

import (
	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
)

// profile holds values that many sessions have in common, so that each needs only one pointer for them. It never changes.
type profile struct {
	table     *Table
	username  string // empty with userIsKey
	userIsKey bool
	keepAlive uint16
	home      fsm.NodeID
}

// findProfile returns the profile of a recent session if that is equal, or else a new one.
func (t *Table) findProfile(i *Info) *profile {
	want := profile{table: t, userIsKey: i.Username == string(i.Key), keepAlive: i.KeepAlive, home: i.Home}
	if !want.userIsKey {
		want.username = i.Username
	}
	slot := &t.profiles[(xxhash.Sum64String(want.username)+uint64(want.keepAlive))%uint64(len(t.profiles))]
	p := slot.Load()
	if p == nil || *p != want {
		p = new(want)
		slot.Store(p)
	}
	return p
}
