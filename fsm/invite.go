package fsm

import (
	"bytes"
	"slices"
)

// NoteInvite writes into the history what happened to an invite, if it is inside a [Recorded]. It changes nothing
// else: invites are in a file on the gateway with the authority, so that no restore can revive one.
type NoteInvite struct {
	ID      string `cbor:"1,keyasint"`           // public; the secret cannot be derived from it
	Action  string `cbor:"2,keyasint"`           // create, use or revoke
	Expires string `cbor:"3,keyasint,omitempty"` // RFC 3339
	Gateway string `cbor:"4,keyasint,omitempty"` // name of the gateway that used it
}

// Kind implements Command.
func (*NoteInvite) Kind() Kind { return KindNoteInvite }

func (*NoteInvite) features() Features { return Level7 }

// Validate implements Command.
func (c *NoteInvite) Validate() error {
	if !slices.Contains([]string{"create", "use", "revoke"}, c.Action) {
		return invalid("action", "must be create, use or revoke")
	}
	optional := func(text string) bool { return text == "" || validText(text, 64) }
	if !validText(c.ID, 64) || !optional(c.Expires) || !optional(c.Gateway) {
		return invalid("invite", "each text must be at most 64 bytes, and the id must not be empty")
	}
	return nil
}

func (c *NoteInvite) describe(_, _ *Topology) Change {
	out := Change{Operation: c.Action + " invite", Name: c.ID}
	var d differ
	d.add("expires_at", "", c.Expires)
	d.add("used_by", "", c.Gateway)
	d.fill(&out)
	return out
}

// applyNoteInvite refuses a note that the history has, because the authority repeats one whose outcome is unknown.
func (t *Tables) applyNoteInvite(c *NoteInvite) Result {
	id, operation := []byte(c.ID), c.describe(nil, nil).Operation
	for _, e := range t.changes.entries {
		if !bytes.Contains(e.body, id) {
			continue
		}
		if old := e.change(); old.Name == c.ID && old.Operation == operation {
			return refusal(NewError(CodeConflict, "", "the history has this entry already"))
		}
	}
	return Result{}
}
