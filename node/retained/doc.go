// Package retained copies the retained messages of one device to the broker at which it arrives.
//
// MQTT has no timestamps, so each broker keeps a record for the device among its retained messages (record.go). The
// record says when the device arrived, and from which of its stays each value or deletion comes. Whatever differs from
// the record has changed during that stay. A [Copy] reads the new broker and the former ones, and keeps the latest
// change of each topic. So it can be repeated, by any gateway and after any sequence of moves and failures.
//
// A former broker keeps its values, because deleting one would send an empty message to its subscribers. While a copy
// is unfinished, gateways hide the values that may be outdated ([fsm.OutdatedValues]).
//
// A value counts as copied when it has been read back. A missing value counts as deleted only if the broker still has
// the record, and a test message shows that the channel may read the topic (access.go).
//
// The [Store] talks to the brokers with the credentials of their clusters' channels. MQTT does not say when a broker
// has sent all retained messages, so each listing ends with a subscription to the connection's own retained marker.
package retained
