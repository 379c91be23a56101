// Package standby decides when the devices of a cluster go to its standby, and when they return.
//
// [Leader] decides for the whole fleet, from the probes of all gateways, and writes to the log. A site can take the
// quorum down together with its brokers. For clusters that allow it, [Local] then applies the same rule on each
// gateway, to the probes of the gateways that it still reaches.
//
// A lost site and a partition look the same. So a local decision never enters the log: the other side may have served
// its devices at their own cluster all the time. Once there is a leader again, the log decides.
package standby
