// Package directory knows where each device is connected. It serves takeover, presence and commands.
//
// Device keys are partitioned over the running gateways. The holder of a session streams its begin and end to the owner
// of its key, so a connect costs one message however large the fleet is. The live sessions are the only truth: after
// any change of membership, each holder sends them again. A CONNECT never waits for the directory.
//
// The package starts to work at feature level fsm.FeaturesFourth, and sends no HTTP requests itself: presence events go
// to a [Reporter]. DESIGN.md explains the protocol.
package directory
