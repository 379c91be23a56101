// Package assess says what a change would cost before it is made, and whether a broker can be stopped. It reads the
// tables and asks the gateways. It changes nothing, and refuses nothing: the admin API does that for a blocking finding.
//
// Every change comes down to the same question for each device: where is its session, where would it connect next
// without the change, and where with it? A [Tally] takes those three places and counts the devices by them. What
// follows for sessions, topics and applications is then decided once for each combination, not for each device.
//
//	commands.go     commands and restores become devices for a tally; the kinds that need no assessment
//	routing.go      where a device connects under one topology
//	tally.go        counts the devices
//	sessions.go     findings about sessions and retained messages
//	topics.go       findings about topics that name no device
//	applications.go findings about the queues and the reach of applications
//	clusters.go     findings about whole clusters and nodes
//	moves.go        findings about the devices that a running move has yet to take
//	stop.go         what still depends on a broker
//	report.go       the kinds of findings, and their wording
//
// A finding blocks only if the tables prove that something waits at a broker which they would forget, or that a pinned
// device would be locked out. Gateways cannot look into a queue, so a waiting session counts as one with messages.
package assess
