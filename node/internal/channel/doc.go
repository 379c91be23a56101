// Package channel sends commands to devices through the command channel of their cluster. It runs on every gateway.
//
// [Commander.Publish] fills in the channel's topic template and passes the payload to the broker's publish API
// (driver.go), to an MQTT connection (mqtt_pool.go) or to the operator's service (http.go). It sends a command at most
// once, and its result claims no more than is known about the device (presence.go).
//
// The caller chooses the cluster and the node. All connections go through a [driver.Guard]. Results never contain a
// broker's text, a credential or a payload.
package channel
