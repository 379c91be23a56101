// Package peer makes one cluster of the gateways. It runs the Raft node that replicates the tables of package fsm, sends writes to the leader, and
// keeps track of which gateways belong to the cluster. It does not know what commands mean, except for those about gateways and the cluster itself.
//
// # How a gateway becomes a voter
//
//  1. A gateway without data looks for others by gossip (membership.go). If it sees a cluster, it asks to join (join.go). If it sees none, and as many
//     empty gateways as `expect` says, they found a cluster, and the first voters are among them (bootstrap.go).
//  2. The leader checks that it reaches the newcomer and adds it as a non-voter (admission.go). The newcomer starts Raft and receives the tables.
//  3. The leader makes non-voters voters once they have caught up, until there are 3 or 5 voters, never 2 (promote.go). Which ones is decided by a
//     function without side effects (voters.go).
//
// Afterwards a member keeps its address and its row in the roster right (register.go). The leader takes its vote away if it does not answer for a long
// time. Only an operator removes it from the cluster (remove.go), or another gateway that answers at its address.
//
// # Parts
//
// [Peer] assembles the parts and delegates to them. They share a core: who this gateway is, its connections, the tables and the Raft node.
//
//   - membership is this gateway's own place in the cluster.
//   - admission adds and removes gateways, on the leader.
//   - callers decides whether a gateway that calls is still a member.
//   - proposer puts writes into the log, here or through the leader, and makes the barriers of strong reads.
//   - levels raises the feature level of the cluster, and refuses commands that some gateway would not know.
//   - raftNode starts, restarts and stops Raft, and leadership runs duties while this gateway leads.
//   - leaders follows who leads the cluster.
//   - diskWatch disconnects Raft while the disk hangs.
//   - clocks compares wall clocks, keyFiles reads certificates and gossip keys again when they change, and securityWatch keeps the alarms about both.
//   - duties look after voters, differing tables and stuck followers, on the leader.
//   - Packages link, gossip and raftstore are the port between gateways, the failure detector, and storage on disks that may fail.
//   - Package recovery changes the data of gateways that do not run.
//
// # A write
//
// [Peer.Propose] encodes the command. If this gateway leads, it applies the command; otherwise it sends the same bytes to the leader once, and the
// leader checks them like its own. Then it waits until its own tables reach the index. It never sends a command twice: if no answer comes, it reports
// that the outcome is unknown.
package peer
