package upstream

import (
	"context"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// Programs written for a released version find these types of package driver here.
type (
	Class   = driver.Class
	Config  = driver.Config
	Driver  = driver.Driver
	Error   = driver.Error
	Guard   = driver.Guard
	Member  = driver.Member
	Outcome = driver.Outcome
	Result  = driver.Result
)

// The same for its constants.
const (
	ClassBadAnswer      = driver.ClassBadAnswer
	ClassNoCredential   = driver.ClassNoCredential
	ClassRefusedAddress = driver.ClassRefusedAddress
	ClassServerError    = driver.ClassServerError
	ClassUnauthorized   = driver.ClassUnauthorized
	ClassUnreachable    = driver.ClassUnreachable
	Accepted            = driver.Accepted
	Dispatched          = driver.Dispatched
	NoSubscriber        = driver.NoSubscriber
	Offline             = driver.Offline
	Rejected            = driver.Rejected
	Unknown             = driver.Unknown
)

// The same for its functions.
var ClassOf, NewGuard = driver.ClassOf, driver.NewGuard

// DefaultConfig returns the zero Config.
func DefaultConfig() Config { return Config{} }

// DeleteSession deletes the session of a client identifier through the cluster's driver, whichever device it is of.
func (c *Commander) DeleteSession(ctx context.Context, cluster *fsm.Cluster, clientID string) (existed bool, err error) {
	if deleter := c.SessionDeleter(cluster); deleter != nil {
		return deleter.DeleteSession(ctx, clientID)
	}
	return false, driver.BadAnswer("the cluster's driver cannot delete sessions")
}
