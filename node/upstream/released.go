package upstream

import (
	"log/slog"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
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

// They find these types of package channel here too.
type (
	Command      = channel.Command
	Commander    = channel.Commander
	Delivery     = channel.Delivery
	Parts        = channel.Parts
	PendingReply = channel.PendingReply
	Presence     = channel.Presence
	Target       = channel.Target
)

// The same for its constants.
const (
	Absent          = channel.Absent
	Connected       = channel.Connected
	PresenceUnknown = channel.PresenceUnknown
	PublishTimeout  = channel.PublishTimeout
)

// CheckCommand calls [channel.CheckCommand].
func CheckCommand(t Target, cmd Command) (why string) { return channel.CheckCommand(t, cmd) }

// WithoutProof calls [channel.WithoutProof].
func WithoutProof(r Result) Result { return channel.WithoutProof(r) }

// CommanderOptions is [channel.Options] with the metrics of this package.
type CommanderOptions struct {
	Tables  *fsm.Tables
	Guard   *Guard
	Gateway func() fsm.GatewayID
	Logger  *slog.Logger
	Metrics *Metrics
	Now     func() time.Time
}

// NewCommander calls [channel.New].
func NewCommander(o CommanderOptions) *Commander {
	options := channel.Options{Tables: o.Tables, Guard: o.Guard, Gateway: o.Gateway, Logger: o.Logger, Now: o.Now}
	if o.Metrics != nil {
		options.Metrics = o.Metrics.registerCommands()
	}
	return channel.New(options)
}

// DefaultConfig returns the zero Config.
func DefaultConfig() Config { return Config{} }
