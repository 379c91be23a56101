package link

import (
	"context"
	"errors"
	"net"
	"net/http"

	"github.com/turnout-mqtt/turnout/fsm"
)

// admitMember reports whether the caller is a member now, whenever it connected. Otherwise it writes the refusal.
// The code is always CodeNoLeader, which every release understands as "nothing was done".
func (s *server) admitMember(w http.ResponseWriter, r *http.Request, from Hello) bool {
	if cluster := s.cluster(); cluster == "" || from.Cluster != cluster {
		reply(w, http.StatusForbidden, Refuse(fsm.CodeNoLeader, "not a member of this installation"))
		return false
	}
	err := s.checkMember(r.Context(), from.Source)
	if errors.Is(err, fsm.ErrRemoved) {
		reply(w, http.StatusGone, Refuse(fsm.CodeNoLeader, "%v", fsm.ErrRemoved))
	} else if err != nil {
		reply(w, http.StatusForbidden, Refuse(fsm.CodeNoLeader, "no leader confirms that the caller is a member"))
	}
	return err == nil
}

// removedError is what a removed gateway gets for its call: a *CallError that is also fsm.ErrRemoved.
type removedError struct{ *CallError }

func (e removedError) Unwrap() []error { return []error{e.CallError, fsm.ErrRemoved} }

// memberStream is an accepted stream. It delivers nothing that arrives after its sender was removed.
type memberStream struct {
	net.Conn
	checkMember func() error
}

// Read implements net.Conn.
func (s memberStream) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n > 0 {
		if err := s.checkMember(); err != nil {
			s.Close()
			return 0, err
		}
	}
	return n, err
}

func acceptEveryMember(context.Context, fsm.GatewayID) error { return nil }
