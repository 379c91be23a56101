package node

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream"
)

// storedSessions deletes sessions that brokers keep. It implements api.StoredSessions.
type storedSessions struct{ commander *upstream.Commander }

// CanDelete implements api.StoredSessions.
func (s storedSessions) CanDelete(cluster *fsm.Cluster) bool {
	return s.commander.SessionDeleter(cluster) != nil
}

// DeleteStored implements api.StoredSessions.
func (s storedSessions) DeleteStored(ctx context.Context, cluster *fsm.Cluster, clientID string) client.StoredSession {
	res := client.StoredSession{Cluster: string(cluster.Name), ClientID: clientID, Outcome: client.StoredSessionNone}
	switch existed, err := s.commander.SessionDeleter(cluster).DeleteSession(ctx, clientID); {
	case err != nil:
		res.Outcome, res.Detail = client.StoredSessionFailed, err.Error()
	case existed:
		res.Outcome = client.StoredSessionDeleted
	}
	return res
}
