package webhook

import (
	"github.com/turnout-mqtt/turnout/node/internal/legacy"
	"github.com/turnout-mqtt/turnout/node/signedhttp"
)

// Programs written for a released version find these names here.
var (
	Sign       = signedhttp.Sign
	ReadSecret = signedhttp.ReadSecret
	ReadCA     = signedhttp.ReadCA
)

type (
	Fleet     = legacy.Fleet
	Neighbour = legacy.Neighbour
	News      = legacy.News
	Sessions  = legacy.Sessions

	// A Webhook embeds a legacyPresence, which gives it the released methods NoteConnections, Elsewhere, TakeOver,
	// Farewell, UseDirectory and AdoptDepartures.
	legacyPresence = legacy.Presence
	legacyState    = legacy.State
)

// attachFromOptions attaches the legacy.Presence of a released program. Its methods may be bound before Connect.
func (w *Webhook) attachFromOptions(o Options) {
	legacy.NewPresence(legacy.PresenceOptions{
		Self: o.Gateway, Name: o.Name, OfflineAfter: o.Config.OfflineAfter, Queue: w, Sessions: &w.connected, Fleet: o.Fleet,
		Pass: o.Pass, SayFarewell: o.SayFarewell, Recheck: o.Recheck, Logger: o.Logger,
	})
}

// Connect sets where the sessions are. Call it before Run, unless Attach was called.
func (w *Webhook) Connect(s Sessions) { w.connected.Sessions = s }

// Attach implements legacy.Queue.
func (w *Webhook) Attach(p *legacy.Presence) { w.legacyPresence = p }

// IsUpgrading implements legacy.Queue.
func (w *Webhook) IsUpgrading() bool { return w.handOver.Load() != nil }
