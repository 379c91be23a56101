// Package ledger keeps the tables' account of where each session is, so that messages and devices meet at one broker.
//
// The data path (proxy/carry) calls it in this order when a device connects at a new place:
//
//   - [Ledger.Prepare] finds the device's subscriptions and copies its retained messages. All gateways hold retained
//     publishes for the device meanwhile.
//   - [Ledger.Note] queues the switch, like every other change of a session. One goroutine writes the queue in batches.
//   - [Ledger.Switch] returns when every gateway has applied the switch and finished its publishes to the old place.
//     That includes messages to groups which it keeps while that broker is down ([Fence.WatchGroups]).
//
// Commands and application messages pass [Fence.BeginPublish], which counts a publish before it reads the place. So a
// publish either sees the switch, or the confirmation waits for it. After a freeze of the process, publishes first
// wait for the tables ([Fence.WatchStalls]).
//
// A switch counts only if the session is still where the gateway's tables had it, so a gateway that has stalled takes no
// session back. [Ledger.RepairPlaces] ends any remaining difference between a connection and the tables.
//
// The ledger never sees the credentials of a device. No lock is taken under another one, except writer.pulling.
package ledger
