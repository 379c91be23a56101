// Words of the API in plain English, and what to do about them.

// results are the reasons for which devices are refused. docs/reference/refusals.md has them all; one that is missing here is shown as it is.
const results = {
  unknown_device: ['Unknown device', 'Assign it to a cluster, or change the policy for unknown devices.'],
  blocked: ['Blocked', 'Unblock it if it may connect again.'],
  rule: ['Refused by a rule', 'Its route names the rule.'],
  key_too_long: ['Device key too long', 'Use a shorter client identifier.'],
  broker_refused: ['Refused by the broker', 'The cause has the broker’s code, and the broker’s log has more. Often it is a wrong password.'],
  broker_closed: ['Broker closed the connection', 'See the broker’s log.'],
  unavailable: ['No node could serve it', 'The cause says what failed at each node.'],
  no_node: ['The cluster has no node', 'Look at the nodes of the cluster.'],
  pin_gone: ['Pinned node is gone', 'Pin the device to another node, or remove the pin.'],
  no_cluster: ['No cluster', 'Assign the device to a cluster.'],
  not_ready: ['Gateway was starting', 'Wait. If it stays so, look at the alarms.'],
  tls_handshake: ['TLS handshake failed', 'The cause says what device and gateway do not agree on.'],
  tls_revoked: ['Certificate revoked', 'Issue a new certificate.'],
  timeout: ['Sent no CONNECT in time', 'Check the network and the device.'],
  hangup: ['Left before the answer', 'The broker is slow, or the device has little patience.'],
  not_mqtt: ['Not MQTT', 'It is connected to the wrong port.'],
  proxy_header: ['Wrong PROXY header', 'Compare the listener with the load balancer.'],
  gateway_rate: ['Too many at once (gateway)', 'They come back by themselves.'],
  source_rate: ['Too many at once (one address)', 'They come back by themselves.'],
  device_rate: ['Connects too often', 'Stop its reconnect loop, or raise its limit.'],
  cluster_rate: ['Too many at once (cluster)', 'They come back by themselves.'],
  node_rate: ['Too many at once (node)', 'They come back by themselves.'],
  too_many_sessions: ['Gateway is full', 'Add a gateway, or raise max_sessions.'],
  overload: ['Gateway is overloaded', 'Add a gateway.'],
  accepted: ['Accepted', ''],
  probe: ['Health checks', ''],
  shutting_down: ['Gateway was stopping', ''],
  upstream_end: ['Broker closed the connection', 'The broker’s log says why. Often another device uses the same client identifier, or the device sends nothing within its keep-alive.'],
  duplicate: ['Connected again elsewhere', 'If that was not this device, another one uses the same client identifier.'],
  not_authorized: ['Application not authorized', 'Add it to the listener’s users. If the cause names a broker, check the password and the broker’s access rules.'],
  bad_credentials: ['Application has wrong credentials', 'Check its user name and password at the broker that the cause names.'],
  server_unavailable: ['Application cannot be served', 'The cause says which broker or gateway failed.'],
  transport: ['Application sent no CONNECT', 'The cause says what failed: PROXY header, TLS, WebSocket or a timeout.'],
}

// resultName names a reason: unknown_device is "Unknown device".
export const resultName = id => results[id]?.[0] || sentenceCase(id)

// cause says what happened to a device, without the command that would help: the pages have buttons.
export const cause = connection => connection.cause.replace(/; turnout .*$/, '')

// remedy says what to do about a reason; it may be empty.
export const remedy = id => results[id]?.[1] || ''

// reasonColor gives each reason a colour of its own in charts. The first colour is for devices that were accepted.
export function reasonColor(id) {
  const place = Object.keys(results).indexOf(id)
  return id === 'accepted' ? 0 : 1 + (place + 3) % 7
}

const sentenceCase = id => id.charAt(0).toUpperCase() + id.slice(1).replaceAll('_', ' ')

// troubles are what discovery can say about a cluster or one of its nodes. docs/alerts.md explains them.
const troubles = {
  removal_held: 'many nodes disappeared at once; remove those that are gone', probe_refused: 'missing, and upstream.allow forbids to look whether it answers', unlisted: 'it probably left its cluster',
  missing: 'it is down', invalid_entry: 'the management API lists an entry that cannot be used', too_many_nodes: 'too many nodes', same_address: 'another node has the same address, so devices reach only one of them',
  unauthorized: 'the management API refuses the key', no_credential: 'the leader cannot read the key', refused_address: 'upstream.allow forbids the address',
}

// troubleText says what keeps a cluster's nodes from being found. The API gives parts like "same_address w1" and "polls fail: unauthorized".
export const troubleText = text => text.split('; ').map(part => {
  const [, kind, rest] = part.match(/^(?:polls fail: )?(\S+) ?(.*)$/s) || []
  return troubles[kind] ? (rest ? `${rest}: ` : '') + troubles[kind] : part
}).join('; ')

// onStandby says where the devices of a cluster are of which no node answers.
export const onStandby = cluster => `no node answers; its devices use ${cluster.spec.standby || 'the standby'} until it is back`

const nodeStates = { up: ['ok', 'up'], down: ['bad', 'down'], suspect: ['warn', 'does not answer'], evacuating: ['busy', 'sends its devices away'] }

// nodeState returns kind and text of a broker node's state, for status().
export function nodeState(node) {
  if (node.failure) return ['bad', 'not usable: ' + node.failure.text]
  if (node.draining) return ['busy', 'draining']
  return nodeStates[node.state] || ['off', node.state]
}

// nodesInWords says the same of all nodes of a cluster.
export function nodesInWords(nodes) {
  const good = nodes.filter(n => n.state === 'up' && !n.failure && !n.draining).length
  if (nodes.length === 0) return ['bad', 'none']
  if (good === nodes.length) return ['ok', good === 1 ? 'up' : good === 2 ? 'both up' : `all ${good} up`]
  return [good ? 'warn' : 'bad', `${good} of ${nodes.length} up`]
}

// gatewayState does the same for a gateway.
export function gatewayState(gateway) {
  if (gateway.draining) return ['busy', 'draining']
  return { alive: ['ok', 'running'], suspect: ['warn', 'does not answer'], failed: ['bad', 'unreachable'], left: ['off', 'stopped'] }[gateway.liveness] || ['off', 'never seen']
}
