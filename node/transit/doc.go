// Package transit makes the two processes of an upgrade look like one gateway to the rest of the fleet.
//
// A [Link] carries calls between the old process and its successor. Each [Part] that keeps state in memory uses it to
// share that state, and to pass it on at the end. [Leases] tell the other gateways that this one is silent, not lost.
// The package moves no socket and knows no session. DESIGN.md says what each part does, and what a crash costs.
package transit
