package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Adopter records the clients of a running broker cluster at their present nodes.
type Adopter interface {
	// AdoptPage handles one page of the brokers' list. The error wraps ErrNoClientList, or is that of a write.
	AdoptPage(ctx context.Context, c *fsm.Cluster, r client.AdoptRequest) (client.Adoption, error)
}

// ErrNoClientList says that the management API of a cluster did not deliver a page of clients.
var ErrNoClientList = errors.New("the brokers do not list their clients")

// adoptTimeout ends before writeTimeout, so that the caller learns the cause.
const adoptTimeout = 100 * time.Second

type adoptInput struct {
	ClusterPath
	Body client.AdoptRequest
}

func (a *API) registerAdopt() {
	turn := make(chan struct{}, 1) // a page may take tens of megabytes
	operation := op("adopt-clients", http.MethodPost, "/v1/clusters/{cluster}/adopt",
		"Record one page of the brokers' clients at their present nodes; repeat with next_cursor until there is none")
	operation.Description = "A known device that only gets its node also counts as recorded. The last page warns if the list is " +
		"shorter than the brokers' own total. That comes from /nodes in EMQX, which omits offline durable " +
		"sessions, /status.json in VerneMQ, and /api/overview in RabbitMQ. The gateway reads the total twice " +
		"and takes the lower. If it changed, the list may lack that many clients, up to 1 %, without a " +
		"warning. A busy cluster can still show a small difference."
	register(a, RoleAdmin, operation, func(ctx context.Context, in *adoptInput) (*answer[client.Adoption], error) {
		ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
		defer cancel()
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
			return a.adoptPage(ctx, in)
		case <-ctx.Done():
			return nil, newProblem(http.StatusServiceUnavailable, client.CodeOverloaded, "other adoptions are running")
		}
	})
}

func (a *API) adoptPage(ctx context.Context, in *adoptInput) (*answer[client.Adoption], error) {
	c, p := a.cluster(in.Cluster)
	if p != nil {
		return nil, p
	}
	if a.opts.Adopter == nil {
		return nil, unprocessable("path.cluster", "must be a cluster whose driver can list clients")
	}
	out, err := a.opts.Adopter.AdoptPage(ctx, c, in.Body)
	if errors.Is(err, ErrNoClientList) {
		return nil, newProblem(http.StatusServiceUnavailable, client.CodeUnreachable, err.Error())
	}
	if err != nil {
		return nil, err
	}
	if !in.Body.DryRun {
		infoFrom(ctx).outcome = fmt.Sprintf("%d recorded", out.Recorded)
	}
	return list(a.tables.Index(), out), nil
}
