package main

const serveHelp = `Run a gateway until SIGTERM, SIGINT or a drain through the API. Then it reports that it is not ready, waits for
shutdown.delay, closes its connections at shutdown.close_rate, and exits. A second signal stops it at once. SIGHUP
reloads certificates, keys and tokens. SIGUSR2 starts a hand-over, like turnout gateway upgrade.

Flags override the environment, and the environment overrides the file. Every key of the file has a variable: for
peer.expect it is TURNOUT_PEER__EXPECT. Without --config, the gateway reads the file in TURNOUT_CONFIG.

With --broker, --auto-tls or an invite, no file is needed. Devices then connect to 0.0.0.0:1883. The console and the
admin API are at 127.0.0.1:8080, or at a free port if that is taken, and every user of the host is an admin. The data
is in /var/lib/turnout if you own it, and otherwise in turnout below $XDG_STATE_HOME or ~/.local/state; set data_dir to
it when you change to a file. On a terminal, such a gateway logs only warnings and errors, unless you give --log-level.

The brokers of --broker become the nodes of the cluster "default". If that is the first cluster, it takes all unknown
devices. A broker on loopback adds loopback to the default of upstream.allow. Devices on different brokers hear each
other only on the topics of --share; a filter that is shared already keeps its clusters and its credential.

--broker, --share, --channel-credential and --carry-sessions apply only what differs from the last start, so your other
changes stay. An address or a filter that you drop from its list is removed. Leaving a flag out changes nothing.

--listen-applications adds the listener "apps", which passes an application's login to every cluster. For TLS or fewer
clusters, put the listener into a file. Keep its name, because persistent sessions belong to it.

A gateway that ran alone keeps its data when you add --auto-tls. An invited gateway needs its invite only once, and
restarts with the same flags. Without --peer, it listens on the address from which it reaches the CA, and gossips on the
next port; behind NAT, set peer.advertise. Without --name at its first start, it is named after its host, with a number
appended if that name is taken.`

const serveExamples = `  turnout serve --broker 127.0.0.1:1883 --listen :1884
  turnout serve --broker 10.0.0.9:1883 --listen-applications 127.0.0.1:1885   # and a port for backends
  turnout serve --broker 10.0.0.8 --broker 10.0.0.9 --share 'groups/#'

  # Three gateways with mutual TLS:
  turnout serve --broker 10.0.0.9:1883 --auto-tls --peer 10.0.0.1:7400
  turnout gateway invite >invite-2       # in another terminal
  turnout gateway invite >invite-3
  turnout serve --invite-file invite-2   # on the second host
  turnout serve --invite-file invite-3   # on the third host`
