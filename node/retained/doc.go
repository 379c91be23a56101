// Package retained copies the retained messages of one device from one broker to another.
//
// A [Copy] reads both brokers and decides for each topic which value is newer. MQTT has no timestamps, so it goes by
// where publishes went: to the old place before the switch, and to the new one after it. The old broker keeps its
// values, because deleting one would send an empty message to its subscribers.
//
// The [Store] talks to the brokers with the credentials of their clusters' channels. MQTT does not say when a broker
// has sent all retained messages, so each listing ends with a subscription to a retained marker.
package retained
