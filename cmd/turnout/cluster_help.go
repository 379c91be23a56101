package main

// Help texts of "turnout cluster". They are also part of the generated reference.

const clusterHelp = `A cluster is a group of brokers that serve the same devices. There can be 1024 clusters with 200
nodes each. A cluster's name has 1 to 63 lower-case letters, digits and hyphens, and a node's name up to 255 bytes.

The leader discovers nodes by polling the management URLs in order. It also asks up to eight discovered nodes if no
URL answers, or if an answer lacks a known node or calls most nodes stopped: a node that is cut off sees only
itself.

  - The largest group of nodes counts. In a tie, the one with more members wins, including stopped ones, and then
    the earlier URL.
  - If only one node answers, and more unlisted nodes answer MQTT than it lists, that node counts as having left.
  - A node's URL is the first management URL with that node's host. Commands and adoption use these URLs too.
    RabbitMQ's API ports are discovered, and remembered until the leader changes.
  - A refused credential is tried at the other configured URLs, but not at discovered nodes.`

const clusterAddHelp = `Add a broker cluster. To change an existing one, use "turnout cluster set".

List the nodes with --node, or let the gateways discover them at --management-url. They recognise EMQX 4, 5 and 6,
RabbitMQ and VerneMQ. If no URL answers, they assume EMQX 5 or 6, unless you give --driver. The node emqx@10.20.7.31
gets the address 10.20.7.31 with --port, or the host of the URL if its name has a loopback address. RabbitMQ's MQTT
ports are discovered while --port is 1883. --node overrides the address of a discovered node.

For other brokers, --management-url can name DNS records. Of several URLs, the first with records counts.

  dns://_mqtt._tcp.NAME     one node per SRV record, named target:port; priority and weight are ignored
  dns://NAME[:PORT]         one node per A or AAAA record, named by its address
  dns://NAME?type=A         only A, AAAA or SRV records; otherwise a broker with IPv4 and IPv6 counts twice
  dns://10.0.0.2:8600/NAME  asks this server, which upstream.allow must permit; it also resolves SRV targets, so TLS
                            needs --tls-server-name

One gateway first tests the settings and up to 16 nodes, which takes up to 13 s if brokers do not answer. --force
skips the test. The gateway stores nothing if:

  - it cannot read a file, variable or credential;
  - the management URL refuses the credential, is outside upstream.allow, or leads to another kind of server;
  - a URL or a port expects the opposite of https, --tls or --proxy-protocol.

It only warns if a node is down, has an unknown name or an untrusted certificate, or is outside upstream.allow, and
if one management URL fails while another works. It also warns if the channel cannot log in, or lacks a right that
commands or --carry-sessions need. "turnout cluster show" reports what the other gateways see.

--management-url is the URL of the brokers. The URL of the gateway is TURNOUT_URL or --gateway-url.`

const clusterSetHelp = `Change settings of a broker cluster. Settings without a flag stay as they are. --management-url
replaces the whole list of URLs; --node adds or changes one address. The gateway tests connection settings as for
"turnout cluster add". It refuses the change if somebody else changed the cluster at the same time.

TLS and the PROXY protocol also apply to commands that go directly to a node. The PROXY header says whether the
device uses TLS (PP2_TYPE_SSL), and has the common name of its verified certificate. A listener that does not expect
the header refuses every device.

Gateways present --tls-cert to the MQTT ports, but not to the management API. Each may have its own certificate, and
raises an alarm 14 days before it expires. --management-ca also applies to commands sent to the management URL.

With a connection rate, brokers see at most 1.1 times that rate in any second. However low it is, each gateway
admits one CONNECT per second. "turnout device offenders --help" explains the limits for single devices.

--max-devices counts assigned devices too, but limits no device that has a record. With --sticky=false, gateways
record neither cluster nor node, and ignore earlier bindings; pins still apply. Under the policy weighted, changing
a weight then moves devices between clusters. The policy least_loaded still records the cluster.`

const clusterAdoptHelp = `Read the clients of a running cluster from its management API, and record each at its present
node. Putting the gateways in front of the cluster then moves nobody. Offline clients with a persistent session are
recorded too, and nobody is disconnected. Run it again just before you switch, to correct the records of clients
that have reconnected.

Rules override these records, and they expire if the device never connects. A client that the broker renames, or
gives a default user, gets a record that its CONNECT does not find. The report counts skipped clients by reason:

  other_cluster, other_node  its record names another home, and stays in force
  blocked                    it is blocked
  rule                       a rule refuses it or sends it elsewhere; rules on listener, source or TLS are not
                             tested
  draining, unknown_node     its node takes no devices
  cluster_full               --max-devices is reached
  no_key, same_key           its names give no key, or another client's; RabbitMQ lists no user for offline sessions
  gateway                    it is a probe or a channel of a gateway
  application                it has the client identifier of an application whose listener lists the cluster
  changed                    its record changed meanwhile

The report warns if the list is shorter than the brokers' own total, the total is unknown, or a node does not
answer. The listed clients are still recorded, and the exit code is 0. Remove the cause, and adopt again:

  - EMQX hides clients from a restricted credential. Version 4.0 lists only the node that answers.
  - VerneMQ omits a session that takes over 500 ms to answer. The gateway must be allowed to read /status.json.
  - RabbitMQ needs statistics enabled, and a user with the tag monitoring and a permission in each virtual host.

One answer may take 60 s and 64 MiB. VerneMQ sends all sessions in one, and must have fewer than 500,000 on a node.`

const nodeHelp = `A node is one broker of a cluster. While it fails, gateways send its devices to the other nodes.

A gateway tries a node last if it refuses connections, or fails three different devices in a row. This lasts 250 ms,
with a backoff up to 2 s. A node fails a device if it reports that it cannot serve, or exceeds connack_timeout. A
device that hangs up after half of that timeout, or of dial_timeout, counts too. Retries are limited to a fifth of
the first attempts plus 10 per second, per cluster and gateway.

A node that recovers gets 20 devices from a gateway in the first second, twice as many in each further second, and
all after 10 s. Devices that failed over then return, within the close rate of the settings. Devices whose pin you
changed do the same. If the node answers but does not accept a device, the gateway retries after a minute. If the
device fails over again within a minute of its return, it stays away for at least two. Both delays double each time.

If a node's name has several IP addresses, the gateway dials the next after a failure or 250 ms, and uses the first
connection. Probes, management requests and channels do the same. Devices try a failed address last for 30 s. Once
an address has accepted the connection, a failure counts against the whole node.`

const nodeListHelp = `List the nodes of a broker cluster. SESSIONS counts connections, and STATE is one of:

  up, down    The management API reports this, or probes find it for static and DNS nodes.
  suspect     Discovery no longer lists the node, so devices try it last. It is called unlisted if it still answers
              MQTT, and otherwise missing.
  evacuating  EMQX is moving devices off the node. They are bound to the node that accepts them.

A node that leaves its cluster isolates its devices. So after three polls without it, gateways disconnect them at
the close rate. They return when it is listed again. A node that vanishes from DNS but answers MQTT becomes suspect
only after remove_after polls, a minute by default.

PROBLEM says why this gateway cannot use a node; "turnout cluster show" asks all gateways. A failure that one device
could have caused appears only if a probe or two more devices fail too. It is logged once, as "broker node cannot be
used", and shown until the node serves a device or a probe.

A probe connects as devices do, and sends an MQTT 3.1.1 CONNECT without credentials. A refused login counts as an
answer. The node is unusable if the TCP or TLS handshake fails for 4 s, or no CONNACK comes within connect_timeout
(at most 10 s). If it answers "server unavailable", or hangs up while it has no connections, three different devices
in a row must have failed too. Devices without a record count once per address, except with --sticky=false.

The leader probes a static or DNS node that has accepted none of its devices for 5 s, and other nodes only while
their cluster has a problem. Other gateways probe after the leader or one of their devices has failed there, and
every 5 s if the cluster has a standby. A static or DNS node is down when no gateway that answers the leader can use
it. Its connections stay, and its own devices still try it. Other devices try it last, and moves and the policy
least_loaded avoid it.`

const nodeRemoveHelp = `Remove a discovered node from its cluster. For a static node, use "turnout cluster set
--remove-node". Its devices get another node at their next CONNECT.

Drain the node, wait until it is safe to stop, and stop it first: a node that the brokers still report returns at
the next poll, without its drain. The removal of an independent node is refused while messages may wait there. For
an EMQX node, the gateway only reports its sessions, because they last until it stops.

Discovery removes a node automatically if it is missing from remove_after polls in a row, and its MQTT port has been
unreachable for 5 minutes, or for ten times remove_after polls if that is shorter. It waits six times as long for
EMQX replicants, EMQX 4 nodes, and nodes that this leader has never seen listed.

If more than a quarter of the nodes, and at least two, disappear at once, discovery leaves their removal to you.
With DNS, it removes a quarter at a time. A removed node that returns within 30 days gets back the devices that have
not connected since.`
