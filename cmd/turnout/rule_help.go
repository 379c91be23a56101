package main

// Help texts of "turnout rule". They are also part of the generated reference.

const ruleHelp = `Routing rules send groups of devices to a cluster. A change closes no connection. It takes effect at a
device's next CONNECT, and the record follows once the new cluster accepts the device.

Two connections with one key count as devices of different tenants if rules with different targets match them, or if
a rule matches only one. Each keeps its own home, even if you rename or remove the rule.

  - Commands, moves, exports and device counts cover the device that was recorded first.
  - An assignment or pin applies to every connection with the key, except other tenants that already have a home.
  - A block, "device remove", "session find" and "session close" apply to all tenants.
  - The webhook reports each tenant's device separately.
  - A record holds 16 other tenants. Further ones follow their rule and the hash ring.

To tell tenants apart, a record keeps the device's IPv4 address and hashes of the other values that rules can test.
A new rule changes a known device's record only if the tested values are the same as before; otherwise the
connection counts as another tenant. Listener, server name and protocol are compared together, and so are client
identifier, user name and common name. Another IPv6 address always counts as a change.

A record learns of a new rule at its device's next CONNECT. Until then, a connection that no rule matches follows
the record. A record that lacks these values follows the first connection that a rule sends elsewhere, and so do
commands. If a second device with the key then turns up and belongs at the old node, it gets the record back.`

const ruleAddHelp = `Add a routing rule. When a device connects, the first rule that matches decides, unless the device
is assigned, pinned or blocked. Without --before, --after or --position, the rule goes to the end.

The result counts the recorded devices that match. It says "may affect" if that depends on how they connect.

Likely mistakes need --force: a rule that an earlier one shadows, a regular expression without slashes, invisible
characters, and a network with host bits such as 10.20.5.0/16. Shadowing by several rules together is not detected.

There can be 1000 rules with 256 KiB of text and 200 regular expressions. Exact values, prefixes and networks are
indexed. Regular expressions and patterns that begin with * are tested one by one, unless the rule has another
condition.`

const patternHelp = `A device must meet all conditions. A PATTERN is case-sensitive, and * stands for any text. A device
without a user name matches no --username, not even *. Enclose a regular expression (RE2) in slashes, as in
'/^pump-[0-9]+$/'. It tests values of up to 256 bytes, and without ^ and $ it may match any part.`

const ruleApplyHelp = `Replace all routing rules by those in a YAML or JSON file, in UTF-8 or UTF-16; - is standard
input. The file may also be a bare list of rules, or the output of "turnout rule list --output json". That output
has a version, so the gateway refuses it if somebody has changed the rules since. Delete the version to replace them
anyway.

The conditions below match are client_id, username, key, certificate_cn, server_name, listener, source and protocol.
A condition without a value is an error, because it would match every device. Quote a value that is the word null,
or begins with #, &, ! or *.

--dry-run stores nothing, and fails where the real run would. It says what would change, and how many recorded
devices would go to another cluster at their next CONNECT. A device counts as uncertain if that depends on a value
that its key lacks, such as the listener.`
