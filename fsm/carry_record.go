package fsm

import "encoding/binary"

// sessionList holds the StoredSession of each slot of a device record. It is a string, so that rows stay comparable.
//
// An entry consists of uvarints: cluster, node, flags, set, the revert, the serials and the login if the flags say so,
// and for each former place its cluster, node, outcomes with the marker and leftCrossed above them and, after a failed
// copy, the digests.
type sessionList string

// The flags of an entry. The two lowest bits are its phase.
const (
	sessionPhaseMask = 0b11
	sessionClean     = 0b100
	sessionComplete  = 0b1000
	sessionReverted  = 0b1_0000
	sessionLeftShift = 5
	sessionLeftMask  = 0b1111
	sessionGap       = 1 << 9 // this and the following: Level7
	sessionSerials   = 1 << 10
	sessionNotesOnly = 1 << 11
	sessionLogin     = 1 << 12

	markerShift = 8
	leftCrossed = 1 << (markerShift + 32)

	maxSessionListBytes = (1 + MaxOtherHomes) * (1 + MaxLeftPlaces) * (5*binary.MaxVarintLen64 + MaxOutdatedBytes)
)

// uvarints reads numbers from a string. A number that is cut off reads as 0.
type uvarints string

func (u *uvarints) next() uint64 {
	v, n := binary.Uvarint(bytesOf(DeviceKey(*u)))
	if n <= 0 {
		n = len(*u)
	}
	*u = (*u)[n:]
	return v
}

// nextString reads a length and as many bytes.
func (u *uvarints) nextString() string {
	length := u.next()
	text := (*u)[:min(length, uint64(len(*u)))]
	*u = (*u)[len(text):]
	return string(text)
}

func (u *uvarints) nextPlace() Place { return Place{ClusterID(u.next()), NodeID(u.next())} }

func (u *uvarints) nextSession() StoredSession {
	s := StoredSession{At: u.nextPlace()}
	flags := u.next()
	s.Clean, s.Complete = flags&sessionClean != 0, flags&sessionComplete != 0
	s.gap, s.notesOnly = flags&sessionGap != 0, flags&sessionNotesOnly != 0
	s.phase, s.set = sessionPhase(flags&sessionPhaseMask), setID(u.next())
	if flags&sessionReverted != 0 {
		s.revert = MoveID(u.next())
	}
	if flags&sessionSerials != 0 {
		s.serials = serials(u.nextString())
	}
	if flags&sessionLogin != 0 {
		s.Login = LoginDigest(u.next())
	}
	for range min(flags>>sessionLeftShift&sessionLeftMask, MaxLeftPlaces) {
		l, state := LeftPlace{Place: u.nextPlace()}, u.next()
		l.Outcome, l.Retained = CarryOutcome(state%(1<<outcomeBits)), RetainedOutcome(uint8(state)>>outcomeBits)
		l.Marker, l.Crossed = uint32(state>>markerShift), state&leftCrossed != 0
		if l.Retained == RetainedFailed {
			l.Outdated = u.nextString()
		}
		s.Left = append(s.Left, l)
	}
	return s
}

func (p Place) append(dst []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, uint64(p.Cluster)), uint64(p.Node))
}

func (s *StoredSession) append(dst []byte) []byte {
	flags := uint64(s.phase) | uint64(len(s.Left))<<sessionLeftShift
	if s.Clean {
		flags |= sessionClean
	}
	if s.Complete {
		flags |= sessionComplete
	}
	if s.serials != "" {
		flags |= sessionSerials
	}
	if s.notesOnly {
		flags |= sessionNotesOnly
	}
	if s.gap {
		flags |= sessionGap
	}
	if s.Login != 0 {
		flags |= sessionLogin
	}
	if s.revert != 0 {
		flags |= sessionReverted
	}
	dst = binary.AppendUvarint(binary.AppendUvarint(s.At.append(dst), flags), uint64(s.set))
	if s.revert != 0 {
		dst = binary.AppendUvarint(dst, uint64(s.revert))
	}
	if s.serials != "" {
		dst = append(binary.AppendUvarint(dst, uint64(len(s.serials))), s.serials...)
	}
	if s.Login != 0 {
		dst = binary.AppendUvarint(dst, uint64(s.Login))
	}
	for _, l := range s.Left {
		state := uint64(l.Outcome) | uint64(l.Retained)<<outcomeBits | uint64(l.Marker)<<markerShift
		if l.Crossed && l.Outcome.Waiting() {
			state |= leftCrossed
		}
		dst = binary.AppendUvarint(l.append(dst), state)
		if l.Retained == RetainedFailed {
			dst = append(binary.AppendUvarint(dst, uint64(len(l.Outdated))), l.Outdated...)
		}
	}
	return dst
}

func (s *StoredSession) isEmpty() bool { return s.At.Cluster == 0 && len(s.Left) == 0 }

func (l sessionList) decode() (sessions []StoredSession) {
	for u := uvarints(l); u != ""; {
		sessions = append(sessions, u.nextSession())
	}
	return sessions
}

func encodeSessions(sessions []StoredSession) sessionList {
	for len(sessions) > 0 && sessions[len(sessions)-1].isEmpty() {
		sessions = sessions[:len(sessions)-1]
	}
	b := make([]byte, 0, 32)
	for i := range sessions {
		b = sessions[i].append(b)
	}
	return sessionList(b)
}

// at returns the session of a slot, which is zero if the list has none.
func (l sessionList) at(slot int) (s StoredSession) {
	u := uvarints(l)
	for range slot + 1 {
		s = u.nextSession()
	}
	return s
}

// with returns the list with s in a slot.
func (l sessionList) with(slot int, s StoredSession) sessionList {
	sessions := l.decode()
	for len(sessions) <= slot {
		sessions = append(sessions, StoredSession{})
	}
	sessions[slot] = s
	return encodeSessions(sessions)
}

// rewrite returns the list with each session changed.
func (l sessionList) rewrite(change func(*StoredSession)) sessionList {
	sessions := l.decode()
	for i := range sessions {
		change(&sessions[i])
	}
	return encodeSessions(sessions)
}

// In a page, the list follows a uvarint of its length, the bit below and the form of the record's tenants.
const (
	packedAtHome = 1 << tenantShift // the first place is the record's cluster and binding, and is left out
	packedShift  = tenantShift + 1
)

// packSessions appends the sessions of a row to its record. Most take a few bytes.
func (r *row) packSessions(dst []byte, form uint64) []byte {
	list := uvarints(r.sessions)
	if rest := list; rest.nextPlace() == (Place{r.cluster, r.binding}) {
		list, form = rest, form|packedAtHome
	}
	return append(binary.AppendUvarint(dst, uint64(len(list))<<packedShift|form), list...)
}

// measureSessions returns how many bytes packSessions wrote, and the form of the tenants.
func measureSessions(b []byte) (size int, form byte) {
	head, n := binary.Uvarint(b)
	return n + int(head>>packedShift), byte(head) & formMask
}

// unpackSessions is the inverse of packSessions. The row must have its cluster and binding.
func (r *row) unpackSessions(b []byte) {
	head, n := binary.Uvarint(b)
	list := make([]byte, 0, 32)
	if head&packedAtHome != 0 {
		list = Place{r.cluster, r.binding}.append(list)
	}
	r.sessions = sessionList(append(list, b[n:][:head>>packedShift]...))
}
