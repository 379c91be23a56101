package invite

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// idLength is how many hexadecimal digits of the secret's hash make an invite's id.
const idLength = 12

func idOf(hash string) string { return hash[:min(len(hash), idLength)] }

// Summary describes an invite without its secret.
type Summary struct {
	ID, State         string // the state is open, used, expired or revoked
	CreatedBy, UsedBy string
	Created, Expires  time.Time // Created is zero for an invite of an earlier release
}

// note is an entry for the history of changes. It waits in the invite's record until the cluster can take it, so
// invites work without a quorum and at any feature level.
type note struct {
	Author fsm.Author     `json:"author"`
	Invite fsm.NoteInvite `json:"invite"`
}

func (r record) summarize(hash string, now time.Time) Summary {
	s := Summary{
		ID: idOf(hash), State: "open", CreatedBy: r.CreatedBy, UsedBy: r.Name, Created: r.Created, Expires: r.Expires,
	}
	switch {
	case r.Revoked:
		s.State = "revoked"
	case r.KeyHash != "":
		s.State = "used"
	case !now.Before(r.Expires):
		s.State = "expired"
	}
	return s
}

// ListInvites returns the stored invites, the newest first.
func (a *Authority) ListInvites() ([]Summary, error) {
	records, err := a.readRecords() // needs no lock: a write replaces the file at once
	var list []Summary
	for hash, r := range records {
		if now := a.now(); now.Sub(r.Expires) <= keepExpired {
			list = append(list, r.summarize(hash, now))
		}
	}
	slices.SortFunc(list, func(x, y Summary) int {
		return cmp.Or(y.Created.Compare(x.Created), strings.Compare(x.ID, y.ID))
	})
	return list, err
}

// RevokeInvite cancels an open invite, and leaves an expired or revoked one as it is. Refusals are of type *fsm.Error.
func (a *Authority) RevokeInvite(id string, by fsm.Author) (Summary, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	records, err := a.readRecords()
	if err != nil {
		return Summary{}, err
	}
	for hash, r := range records {
		if idOf(hash) != id {
			continue
		}
		now := a.now()
		switch r.summarize(hash, now).State {
		case "used":
			return Summary{}, fsm.NewError(fsm.CodeConflict, "",
				"the invite was already used by %s; remove that gateway with turnout gateway remove", r.Name)
		case "open":
			r.Revoked, r.Expires = true, now.UTC() // earlier releases know only the expiry
			r.Notes = append(r.Notes, note{by, fsm.NoteInvite{ID: id, Action: "revoke"}})
			records[hash] = r
			err = a.writeRecords(records)
		}
		return r.summarize(hash, now), err
	}
	return Summary{}, fsm.NewError(fsm.CodeNotFound, "invite", "no such invite")
}

// WriteHistory passes the waiting entries for the history of changes to propose, the oldest first, and forgets those
// that the history has. It changes the file only while checkActive returns nil.
func (a *Authority) WriteHistory(propose func(fsm.Command) error, checkActive func() error) error {
	records, err := a.readRecords()
	var waiting []note
	for _, r := range records {
		waiting = append(waiting, r.Notes...)
	}
	slices.SortStableFunc(waiting, func(x, y note) int { return cmp.Compare(x.Author.Millis, y.Author.Millis) })
	written := map[fsm.NoteInvite]bool{}
	for _, n := range waiting {
		if e := propose(fsm.Record(n.Author, &n.Invite)); e != nil && !errors.Is(e, fsm.ErrConflict) {
			err = fmt.Errorf("write history: %w", e)
			break
		}
		written[n.Invite] = true
	}
	if len(written) == 0 {
		return err
	}
	return errors.Join(err, a.forgetNotes(written, checkActive))
}

func (a *Authority) forgetNotes(written map[fsm.NoteInvite]bool, checkActive func() error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	records, err := a.readRecords()
	if err := cmp.Or(err, checkActive()); err != nil {
		return err
	}
	for hash, r := range records {
		r.Notes = slices.DeleteFunc(r.Notes, func(n note) bool { return written[n.Invite] })
		records[hash] = r
	}
	return a.writeRecords(records)
}
