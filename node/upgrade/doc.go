// Package upgrade replaces the process of a running gateway by the program that is now at its path.
//
// A [Process] owns what outlives an upgrade: the path and the command line, the listening sockets, and the contact with
// the supervisor. The old process starts a [Successor] and leads it through the phases, one request at a time. The
// successor answers with its [Steps]. [Attempts] admits one upgrade at a time and remembers the outcome.
//
// Sessions, tables and the state of other parts are opaque here: package node fills the phases. DESIGN.md has the
// protocol and the cost of each failure.
package upgrade
