// Package route decides where a CONNECT goes: to which broker cluster, and to which of its nodes in which order. Every function computes its
// answer from its arguments alone. There are no sockets, clocks or locks here, so all gateways that have the same tables decide alike.
//
// The data flows through the files in this order:
//
//	identity.go  client identifier, user name and password of the CONNECT → device key
//	view.go      topology of the replicated tables → immutable [View] with the hash ring of each cluster
//	rings.go     builds the rings that a view lacks, away from the event loops
//	ring.go      hash of the device key → nodes of one cluster, in order; ring_even.go and ring_table.go have the algorithms
//	decide.go    view and device record → [Decision]: the cluster and the nodes to try, or the reason to refuse
//	explain.go   the same decision in sentences for people
//
// The package does not look up device records, does not know sessions or budgets, and does not choose what a refused device is told.
package route
