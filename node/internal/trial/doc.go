// Package trial finds out whether the channel of a cluster works, before a command or a move depends on it.
//
// A [Trial] logs in with the channel's credentials and sends test messages for a device that it makes up. Its sessions
// are clean and have client identifiers of their own, and it deletes what it has retained (rights.go).
//
// Brokers deny silently: Mosquitto grants any subscription, and MQTT 3.1.1 acknowledges any message. So a right counts
// as missing if the broker refuses, or if it keeps answering while the test message does not come back twice. A broker
// that stops answering proves nothing, and the result says so.
package trial
