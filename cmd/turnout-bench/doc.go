// Command turnout-bench measures MQTT proxies and brokers: `turnout-bench load` is a load generator, `turnout-bench broker` a fake
// broker to stand behind the proxy that is measured. docs/development/turnout-bench.md says how to use them.
//
// Both are made to cost as little as possible, because on a small machine they share the cores with the proxy and every microsecond of
// theirs dilutes a comparison. A loop (poll.go) is one goroutine around epoll, level-triggered, with system calls that the scheduler does
// not see; all sessions of a loop live on it, a buffer is shared, and a session that waits costs its small struct. A layer (tls.go,
// websocket.go) turns the bytes of a connection into those of the session; a TLS handshake is a coroutine of the loop. The tool imports
// proxy/mqtt for the packets and deliberately not the event loop of the gateway: what is measured must not be in both ends of the scale.
//
// Data of the generator flows like this. The command line becomes a plan (plan.go). A crew (crew.go, processes.go) runs its share on one
// or more loops or processes; each loop has a worker (worker.go) that owns the sessions (session.go), and a mode (mode_….go) that decides
// what they do. The run (run.go) gives the crew its signals: everything is open, measure, stop; then it adds up what the workers counted
// and prints it (result.go). Nothing is logged per connection or packet, and a password is read from a file and shown nowhere.
package main
