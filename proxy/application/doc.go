// Package application serves backends that want the whole fleet behind one MQTT connection.
//
// For each application it opens one connection, a leg, to every cluster, or to every node of a cluster whose nodes
// share nothing. Subscriptions go to all legs, and a PUBLISH goes to the leg of its device. Brokers check the
// credentials and keep the messages: the package acknowledges only what the far end has acknowledged.
//
//	server.go, admit.go    listeners; from accept to the CONNACK
//	session.go, ending.go  one application: reading its packets; closing
//	legs.go, dial.go       which legs exist; connecting them
//	link.go                one connection of a leg
//	deliver.go, inbox.go   messages to the application; their memory
//	identifiers.go         their packet identifiers, and so the window
//	copies.go, overlap.go  one copy from several brokers, and for several filters
//	publish.go, batch.go   messages from the application
//	route.go               which legs get them
//	undeliverable.go       refusing them in MQTT 3.1.1
//	subscribe.go           subscriptions on all legs
//	filters.go             the set of filters
//	bridge.go              Mosquitto bridges
//	share*.go              shared topics: a session without a client, whose messages go to its other legs
//	record.go, claim.go    the replicated part of a session; takeover
//
// DESIGN.md has the reasons, the locks and the invariants.
package application
