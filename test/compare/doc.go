// Command compare measures Turnout beside HAProxy and prints the tables of docs/development/benchmarks.md. `make compare` builds what it needs and runs
// it from the root of the repository.
//
// Everything is a process of its own, on loopback, with ports found free: the proxy that is measured, turnout-bench as generator, and
// turnout-bench as two broker nodes behind the proxy. HAProxy runs haproxy.cfg.tmpl: TCP mode, devices kept at their broker by a stick table
// of client identifiers. Turnout runs turnout.yaml.tmpl: the product's defaults, one gateway, a static broker cluster. Both have the same
// certificate, and the generator speaks TLS 1.3 with X25519 to both. It resumes sessions in one row, which fails unless they
// really resume. floor.go measures the same handshakes in crypto/tls alone.
//
// `make compare` runs it in a network namespace of its own when it may, as root on Linux: the host's firewall would take part in every connect. The part
// ports needs root. It has a further namespace for each proxy, where Linux does not use ports in TIME_WAIT again, as towards remote brokers.
//
// The part own-core pins each proxy to one core, and everything else to the others.
//
// A round measures the one and then the other; rounds take turns in who is first, and a figure is the median of its rounds. Each round
// starts the proxies anew. The command judges nothing: it prints what it saw, and the exit status is 1 only when something could not be
// measured. It uses the product from outside, through its binary and its API.
package main
