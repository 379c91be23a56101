package main

// Help texts of "turnout device". They are also part of the generated reference.

const deviceAssignHelp = `Assign a device to a broker cluster, and optionally pin it to one of its nodes. A change of
cluster removes its pin and binding; assigning it to the same cluster keeps them.

The change takes effect at the device's next CONNECT. With --close, gateways close its present connection if the
device is blocked, in the wrong cluster, or away from a pinned node that has an address. You can repeat the
assignment to add --close later. Imports, new bindings and changes of policy or settings close nothing.

With --close disconnect, the gateway sends DISCONNECT to the broker between two packets, which suppresses the will
unless the device is dead. When the broker has closed, or after 1 s, it sends DISCONNECT to an MQTT 5 device and
closes. If no packet ends within 1 s, it only closes, and the broker publishes the will.

Closing starts after 250 ms, so that the other gateways know the change when the device reconnects. The request
stays in the record until that is changed or imported again, so a gateway that was cut off obeys it later.
--close-rate is rounded down to 1, 2 or 5 times a power of ten, and the rate of the settings limits all changes
together.`

const deviceGetHelp = `Show the record of a device. Its fields include:

  origin   who chose the cluster: assigned (an operator), placed (the policy or a rule), or none
  binding  the node that accepted the device, and to which it returns
  enforce  the --close of the last change, which still applies to older connections
  seen     when a connection last confirmed the binding`

const deviceRouteHelp = `Explain where this gateway would send a device now. It sends nothing to a broker and records
nothing. The order of the nodes reflects the failures that this gateway has seen. "verdict" says whether it would
route or refuse the device, and "would bind" whether it would record the node.

With --client-id, --username or --certificate-cn, the gateway builds the key as for a CONNECT with these values.
Without --client-id, the client identifier is the one in KEY; write - for KEY to leave it empty. Rules may also test
--listener, --server-name, --source and --protocol. The gateway skips a rule that tests a value which you leave out,
and says so.

The gateway does not ask your registry. It shows a cached answer that fits the flags, or the fallback if there is
none or several disagree.`

const deviceBlockHelp = `Refuse a device from its next CONNECT on. --close also ends its present connection.

With --for, the block ends automatically, and "turnout device get" shows when. A longer or permanent block stays, so
unblock the device first to shorten one. Backups and NDJSON exports keep a timed block, but CSV exports leave it
out.

With --file, the result says how many keys had no record; unblock refuses such keys. A file without a header is
refused if its first line has no record and looks like a heading. Add the header "key" to avoid that, here and
wherever you select devices by a file.`

const deviceImportHelp = `Import devices from a file, or from standard input if FILE is "-". The file is CSV or .xlsx
with a header, a JSON array, or NDJSON. The columns are key, cluster, pin, pin_strict and blocked, in any order. A
missing or empty value keeps what is stored. A new device without a cluster follows the rules and the policy, which
may refuse it.

Import detects encoding and separator. It also reads the output of "aws iot list-things", Azure IoT Hub's
devices.txt, and EMQX's /api/v5/clients and "emqx ctl clients list". If it cannot tell which column has the keys, it
lists the candidates for --key-column. That flag also takes a path in JSON, such as ids.device_id.

Import checks the whole file first. It lists the first hundred problems, and writes nothing, if it finds:

  - a mistyped column, an unknown cluster or node, or pin_strict without a pin;
  - a key that is empty, exceeds 256 bytes or has invisible characters;
  - a key that a spreadsheet has damaged, such as 8.96529E+19 or 17-Mar (write ="17-Mar" if you mean it);
  - two rows that contradict each other (in NDJSON, the last one counts).

It warns of new keys that differ from recorded ones only in letter case, and of devices that will still be refused.
--dry-run has the exit code of the real run, and both need a leader. The API reference has all rules of the formats,
under POST /v1/devices:import.

A list may have 1 GiB. A workbook is read into memory, and may have 512 MiB unpacked; save .xls and .ods as .xlsx.

The gateway commits batches of up to 1000 lines, fastest if it is the leader. If the leader is lost, or a cluster or
node is removed meanwhile, the error names the last committed line. Importing the same lines again is safe.`

const deviceOffendersHelp = `List the devices that were above a limit in the last 15 minutes, ranked by how long.
"turnout session top" ranks all devices. LIMIT is one of:

  messages, bytes  A connection sends too much. While it is slowed, the broker gets one whole packet of any size,
                   and the device a PINGRESP, in each third of its keep alive and at least every 15 s.
  connects         A key connects too often from one address. Devices that share both share the limit. Attempts
                   that no broker answers do not count, and a wrong password has a count of its own. If Turnout
                   closes a connection, the key gets one connect back, up to its burst.
  loop             A client reconnects in a loop. For a minute after a shared connection rate has refused anybody,
                   each client gets five connects, and then one every 10 s. A client is a client identifier with its
                   credentials and address, so a loop with a wrong password does not lock out the real device.
  client_id        Two devices fight over one identifier. About ten takeovers in five minutes raise an alarm.
                   COUNT and FOR cover only the latest takeovers.

The first rule that matches a device overrides its cluster's limits field by field, and --device-limit-mode off
exempts it. A cluster's limits follow its devices to a standby. Applications have no such limits.

Each gateway counts separately. An upgrade in place resets this list and the count of connects.`
