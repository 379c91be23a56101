// Package retained copies the retained messages of one device from one broker to another.
//
// A [Copy] reads both brokers and decides for each topic which value is newer. MQTT has no timestamps, so it goes by
// where publishes went: to the old place before the switch, and to the new one after it. The old broker keeps its
// values, because deleting one would send an empty message to its subscribers.
//
// A value counts as copied when it has been read back. A missing value counts as deleted only if the broker has kept its
// state, which a receipt among its retained messages proves.
//
// The [Store] talks to the brokers with the credentials of their clusters' channels. MQTT does not say when a broker
// has sent all retained messages, so each listing ends with a subscription to the connection's own retained marker.
package retained
