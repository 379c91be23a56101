package application

import (
	"context"
	"time"
)

// DisconnectAll ends all connections as Close does, but the Server stays usable. The listeners should not accept
// meanwhile. It returns when the sessions have ended, or ctx has.
func (srv *Server) DisconnectAll(ctx context.Context) {
	srv.mu.Lock()
	for _, conn := range srv.pending {
		_ = conn.Close()
	}
	srv.mu.Unlock()
	for list := srv.listSessions(); len(list) > 0 && ctx.Err() == nil; list = srv.listSessions() {
		for _, s := range list {
			s.end(endShutdown)
		}
		pause(ctx, 5*time.Millisecond)
	}
}
