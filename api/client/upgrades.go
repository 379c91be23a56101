package client

import "time"

// The states of an Upgrade.
const (
	UpgradeRunning = "running"
	UpgradeDone    = "done"   // the new process has taken over
	UpgradeFailed  = "failed" // Error says why
)

// Upgrade is one attempt of a gateway to hand its listeners and sessions to a new process.
type Upgrade struct {
	ID          string         `json:"id" doc:"Identifies the attempt"`
	State       string         `json:"state" enum:"running,done,failed" doc:"State of the attempt"`
	Error       string         `json:"error,omitempty" doc:"Why it failed"`
	FromRelease string         `json:"from_release" doc:"Release before the upgrade"`
	ToRelease   string         `json:"to_release,omitempty" doc:"Absent until the new process has answered"`
	Started     time.Time      `json:"started" doc:"When it began"`
	Ended       time.Time      `json:"ended,omitzero" doc:"When it ended"`
	Kept        int            `json:"kept" doc:"Connections that the new process took over"`
	NotKept     []SessionGroup `json:"not_kept,omitempty" doc:"Connections that cannot move and end as in a drain"`
	Lost        int            `json:"lost" doc:"Connections that were cut off because a process failed in the middle"`
}

// SessionGroup counts the sessions that an upgrade cannot keep for one reason.
type SessionGroup struct {
	Reason   string `json:"reason" doc:"For people"`
	Sessions int    `json:"sessions" doc:"Number of connections"`
}

// UpgradePlan says what an upgrade would do now.
type UpgradePlan struct {
	Program      string         `json:"program" doc:"Path of the program that the gateway would start"`
	FromRelease  string         `json:"from_release" doc:"Release before the upgrade"`
	ToRelease    string         `json:"to_release,omitempty" doc:"Release of that program, if it is known"`
	Obstacle     string         `json:"obstacle,omitempty" doc:"Why the upgrade would fail"`
	Kept         int            `json:"kept" doc:"Connections that would stay connected"`
	NotKept      []SessionGroup `json:"not_kept,omitempty" doc:"Connections that would end as in a drain"`
	Applications int            `json:"applications" doc:"Connections of applications, which would reconnect"`
}
