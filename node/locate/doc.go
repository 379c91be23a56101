// Package locate finds the legs to which an application's message goes: the topic gives a device key, and the key
// gives the broker that has the device's session.
//
// Nearly every session is where the device's record says, and asking other gateways for each message would be slow.
// So gateways tell each other only the exceptions. A stray is a session that is somewhere else: after a fallback, at a
// standby, after a change of its record, or without a record. Each gateway keeps a Bloom filter of its strays
// (strays.go), and a gateway with applications follows all filters by long polling (follow.go). If no filter has the key,
// the record is right. Otherwise the router asks for the sessions (router.go). A full filter therefore
// costs time, and never a message.
//
// A filter holds for the tables at one Raft index. It says nothing about a record that has changed since, nor to a
// gateway whose tables are older. Nothing runs while no application needs a place.
//
// A key without a record or a connection may be a new device, a group or a typing error (unseen.go). The same filters tell
// where a device has its present retained values (latest.go).
package locate
