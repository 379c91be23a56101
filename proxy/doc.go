// Package proxy connects devices to broker nodes. It accepts a connection, reads the CONNECT, asks package route where the device belongs, connects
// to a node there, and relays the bytes until one side ends.
//
// It owns the listeners, connections in progress, and the queues that
// record where devices are. It writes nothing else to the replicated tables, and no device waits for a write, except one whose client
// identifier the broker chose. It never changes a packet, and once a
// broker has answered a device it does not answer in the broker's place.
//
// Everything about one device happens on one event loop, without locks. A connection goes through these files:
//
//	listener.go            an open address with its certificates (package listenertls)
//	pending.go             pendingConn, a connection until it is refused or becomes a session: stages, deadlines, result
//	pending_preface.go     PROXY header (package proxyheader), TLS, WebSocket upgrade
//	pending_connect.go     reading and parsing the CONNECT
//	pending_route.go       budgets (package budget), device key and decision (package route)
//	pending_ask.go         asking the operator's registry about an unknown device, under the policy ask
//	new_brokers.go         waiting for the subscribers of a new broker
//	pending_order.go       waiting for the end of the device's last session
//	pending_attempt.go     connecting to one node after the other; attempt.go, packages dial and health
//	pending_auth.go        enhanced authentication, if the node asks for it
//	pending_assigned.go    recording a device whose client identifier the broker chose
//	pending_handover.go    successful CONNACK: pendingConn becomes a session
//	sessions.go            listing and closing sessions (packages session and evict)
//
// refusal.go decides what a refused device is told, for every reason. Beside the path of a connection there are:
//
//	gateway.go, stop.go    starting, draining and stopping; loopstate.go is what the gateway keeps for each event loop
//	upgrade.go             giving sessions to the next process, and taking those of the last one (package handover)
//	view.go                the routing view, rebuilt when the topology changes
//	loads.go               choosing the least loaded cluster for new devices
//	brokers.go             what the gateway reports about broker nodes
//	takeover.go            telling other gateways of new sessions, so that they end older ones
//	bindings.go, seen.go   recording where devices are, and that they are still there; batches.go writes both
//	connections.go         remembering what happened to devices (package connlog); refusal_text.go has the words
//	metrics*.go            metrics
//
// DESIGN.md explains the reasons, the order of locks, who owns a connection, and which test guards which invariant.
package proxy
