// Package limit keeps one device from hurting the others. Each gateway counts for itself, and nothing is replicated.
//
//	loops.go      [Loops]: keeps reconnect loops from using up a shared connection rate
//	connects.go   [Limits]: the configured limit on the connects of one device
//	meter.go      the configured limits on its messages and bytes; package relay does the pausing
//	sessions.go   gives live sessions the limits of their cluster and rule
//	kicks.go      [Kicks]: evidence of two devices with one client ID
//	offenders.go  [Offenders]: the devices that were above a limit lately
//	buckets.go    the bounded table under all of them
//
// Anybody can claim a device key until the broker accepts the CONNECT. So a refused CONNECT counts only against its own
// password and address. Nothing here bans: a refusal costs no token, and a device that calms down is served again.
package limit
