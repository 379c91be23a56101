// One device: where it belongs and why, where it is connected, and what happened to it.
import { h, replace } from '../dom.js'
import { call, can, url, user } from '../api.js'
import { ago, deviceName, nodeName, number, time, words } from '../format.js'
import { act, ask } from '../form.js'
import { follow } from '../live.js'
import { at, button, facts, head, notice, partial, section, sentence, status, table } from '../ui.js'
import { cause, remedy } from '../words.js'
import { values } from './changes.js'
import { askCommand } from './command.js'
import { showSession } from './session.js'
import { showTrace } from './trace.js'

const closing = { name: 'close', label: 'If it is connected elsewhere now', type: 'select', at: 'body.close', options: [
  { value: 'next_connect', label: 'leave it there until it connects again' },
  { value: 'disconnect', label: 'end its connection; the broker publishes no will' },
  { value: 'close', label: 'end its connection; the broker publishes its will' },
] }

export async function open(page, { key }) {
  const here = url`/v1/devices/${key}`
  const summary = h('div', { class: 'summary' }), actions = h('div', { class: 'actions' }), record = h('div'), session = h('div'), history = h('div'), route = h('div'), changes = h('div')
  const reply = h('section', { hidden: true, 'aria-live': 'polite' })
  page.element.append(head(deviceName(key), { note: h('a', { href: at`/devices` }, 'All devices') }), summary, actions, reply,
    h('div', { class: 'columns' }, section('Where it belongs', record, route), section('Connected now', session)),
    showTrace(page, key), section('Log', history), user.clusters ? '' : section('Changes by operators', changes))
  let device = null
  const warnOfTenants = () => device?.shared ? ' This applies to all tenants that use the key.' : ''

  async function load() {
    const [found, explained, live, log, done] = await Promise.all([
      page.get(here).catch(error => { if (error.status === 404) return null; throw error }),
      page.get(here + '/route'), page.get(here + '/session'), page.get('/v1/connections', { device: key, limit: 200 }),
      user.clusters ? { items: [] } : page.get('/v1/changes', { device: key, limit: 20 }),
    ])
    device = found
    const last = log.items[0]
    replace(summary, verdict(explained, live, last), device?.shared &&
      h('p', { class: 'partial' }, status('warn', `Several tenants use this key. Commands go to the one in ${device.cluster}. Block, Disconnect and Trace apply to all.`)))
    replace(record, device ? facts([
      ['Cluster', device.cluster && !user.clusters ? h('a', { href: at`/clusters/${device.cluster}` }, device.cluster) : device.cluster || 'none'], ['Origin', { assigned: 'assigned by an operator', placed: 'placed by the policy, a rule, a move or an adoption' }[device.origin]],
      ['Pin', device.pin && nodeName(device.pin) + (device.pin_strict ? ', and no other node' : '')], ['Binding', device.binding && nodeName(device.binding)],
      ['Other tenants with this key', device.shared?.others.map(o => o.cluster + (o.rule ? ` (rule ${o.rule})` : '')).join(', ')],
      ['Blocked until', device.blocked_until && time(device.blocked_until)],
      ['Last moved by', device.moves?.items.length ? describeMove(device.moves.items[0]) : null],
      ['Seen', device.seen_days_ago === undefined ? null : device.seen_days_ago === 0 ? 'today' : number(device.seen_days_ago) + ' days ago'],
    ]) : null)
    replace(route, h('p', explained.steps.filter(s => !s.startsWith('Try ')).join(' ')), explained.nodes.length ? table('Nodes in the order in which they are tried', [
      { name: 'Try', cell: n => explained.nodes.indexOf(n) + 1 }, { name: 'Node', cell: n => n.name },
      { name: 'State', cell: n => n.problem ? status('bad', n.problem) : n.draining ? status('busy', 'draining') : status(n.state === 'up' ? 'ok' : 'bad', n.state) },
      { name: 'Why', cell: n => ({ pin: 'pinned', binding: 'binding: it was there before', ring: 'next on the hash ring', rule: 'named by the rule' })[n.reason] || n.reason },
    ], explained.nodes) : null)
    replace(session, live.items.length === 0 ? partial(live) || h('p', { class: 'muted' }, 'It is not connected.') : [partial(live), live.items.map(showSession)])
    replace(history, table('Log', [
      { name: 'Time', cell: c => time(c.last) }, { name: 'Event', cell: event }, { name: 'Why', kind: 'text', cell: c => cause(c) || '–' },
      { name: 'Node', cell: c => c.node || '–' }, { name: 'Gateway', cell: c => c.gateway_name || c.gateway }, { name: 'From', cell: c => c.remote },
    ], log.items, user.clusters ? 'The gateways remember nothing of it.' : ['The gateways remember nothing of it. A device that fails before it sends its name, for example because of its certificate, is among the ', h('a', { href: at`/refusals` + '?reason=tls_handshake' }, 'refusals without a name'), '.']))
    replace(changes, table('Changes', [
      { name: 'Time', cell: c => time(c.time) }, { name: 'Who', cell: c => c.by || c.from || '–' }, { name: 'What', cell: describeOperation },
      { name: 'Values', kind: 'text', cell: values },
    ], done.items, 'No operator changed it lately.'), done.incomplete ? h('p', status('warn', 'Incomplete'), ' ', sentence(done.incomplete)) : null)
    replace(actions, buttons(live.items.length > 0))
  }

  const patch = body => ({ method: 'PATCH', path: here, body })
  const finish = text => {
    notice(text)
    return load()
  }
  const order = ({ close }) => close && close !== 'next_connect' ? { mode: close } : undefined

  function buttons(connected) {
    return [
      button('Assign', assign, { role: 'operate', kind: device?.cluster ? '' : 'primary' }),
      device?.cluster ? button('Pin', pin, { role: 'operate' }) : null,
      device?.blocked ? button('Unblock', unblock, { role: 'operate-devices' }) : button('Block', block, { role: 'operate-devices' }),
      connected ? button('Disconnect', disconnect, { role: 'operate-devices' }) : null,
      device?.cluster || connected ? button('Send command', () => askCommand(key, reply), { role: 'operate-devices' }) : null,
      device ? button('Remove record', remove, { role: 'operate' }) : null,
    ]
  }

  async function assign() {
    const { items } = await page.get('/v1/clusters')
    ask({
      title: `Assign ${key}`, text: 'The device belongs to this cluster from its next connect on.', action: 'Assign', early: true,
      fields: [{ name: 'cluster', label: 'Cluster', type: 'select', options: items.map(c => c.name), value: device?.cluster || items[0]?.name }, closing],
      request: v => patch({ cluster: v.cluster, close: order(v) }),
      submit: v => finish(`Assigned to ${v.cluster}`),
    })
  }

  async function pin() {
    const { items } = await page.get(url`/v1/clusters/${device.cluster}/nodes`)
    ask({
      title: `Pin ${key}`, text: 'The device uses this node, and another one while it does not answer.', action: 'Save', early: true,
      fields: [{ name: 'pin', label: 'Node', type: 'select', options: [{ value: '', label: 'no pin' }, ...items.map(n => n.name)], value: device.pin?.name || '' },
        { name: 'pin_strict', label: 'Refuse the device rather than use another node', type: 'checkbox', value: device.pin_strict, when: v => v.pin !== '' }, closing],
      request: v => patch({ pin: v.pin, pin_strict: Boolean(v.pin_strict), close: order(v) }),
      submit: v => finish(v.pin ? `Pinned to ${v.pin}` : 'The pin is removed'),
    })
  }

  function block() {
    ask({
      title: `Block ${key}`, text: 'The gateways refuse the device until the block ends or somebody unblocks it.' + warnOfTenants(), action: 'Block', kind: 'danger', early: true,
      fields: [{ ...closing, label: 'If it is connected now', value: 'disconnect' },
        { name: 'minutes', label: 'Minutes until the block ends', type: 'number', at: 'body.block_seconds', hint: 'Empty: it does not end by itself' }],
      request: v => patch({ blocked: true, block_seconds: Math.ceil(60 * v.minutes) || undefined, close: order(v) }),
      submit: () => finish('Blocked'),
    })
  }

  function unblock() {
    act({ title: `Unblock ${key}`, action: 'Unblock', request: () => patch({ blocked: false }), submit: () => finish('Unblocked. It may connect again.') })
  }

  function disconnect() {
    ask({
      title: `Disconnect ${key}`, text: 'Its connection ends. Most devices connect again at once.' + warnOfTenants(), action: 'Disconnect', kind: 'danger',
      fields: [{ name: 'mode', label: 'The will of the device', type: 'select', at: 'query.mode', options: [{ value: 'disconnect', label: 'is not published' }, { value: 'close', label: 'is published by the broker' }] }],
      async submit(v) {
        const done = await call('DELETE', here + '/session', { query: { mode: v.mode } })
        notice(done.closed ? 'Its connection ends' : 'It was not connected any more', done.closed ? 'ok' : 'warn')
        await load()
      },
    })
  }

  function remove() {
    ask({
      title: `Remove the record of ${key}`, text: 'Its assignment, pin and block are forgotten. When it connects again, it is treated like a new device.', action: 'Remove', kind: 'danger',
      request: () => ({ method: 'DELETE', path: here }),
      submit: () => finish('The record is removed'),
    })
  }

  follow({ device: key, type: 'refused,connected,ended,change' }, page.soon(load, 300))
  await page.every(15, load)
  if (!can('operate-devices')) actions.remove()
}

// describeOperation names a change, and links to its move if it has one.
function describeOperation(c) {
  if (c.possibly) return `${c.operation}, perhaps without this one: some from ${deviceName(c.devices.first)} to ${deviceName(c.devices.last)}`
  return / (move|rebalance)$/.test(c.operation) ? h('a', { href: at`/moves/${c.name}` }, `${c.operation} ${c.name}`) : c.operation
}

function describeMove(m) {
  const place = (cluster, node) => node ? `${cluster}/${node}` : cluster
  return h('span', h('a', { href: at`/moves/${m.move}` }, `${m.kind === 'revert' ? 'revert of move' : m.kind} ${m.move}`),
    `, ${place(m.from, m.from_node)} → ${place(m.to, m.to_node)}`, m.started ? [', started ', time(m.started)] : null, m.by ? ` by ${m.by}` : null)
}

// verdict says in one line how the device is.
function verdict(route, live, last) {
  const s = live.items[0]
  if (s) return [status('ok', 'Connected'), h('span', `to ${nodeName(s.node) || 'a node'} of ${s.cluster} through ${s.gateway_name || s.gateway}`)]
  if (last?.event === 'refused') return [status('bad', 'Refused'), h('span', ago(last.last), ': ', cause(last), '. ', remedy(last.reason))]
  if (route.verdict === 'refuse') return [status('bad', 'Would be refused'), h('span', words(route.reason))]
  if (live.partial) return [status('warn', 'Unknown'), h('span', 'It may be connected to a gateway that does not answer.')]
  return [status('off', 'Not connected'), last ? h('span', ago(last.last), last.event === 'ended' ? [': ', cause(last), '. ', remedy(last.reason)] : null) : null]
}

export function event(c) {
  const times = c.count > 1 ? ` ${number(c.count)} times` : ''
  return { refused: status('bad', 'refused' + times), connected: status('ok', 'connected' + times), ended: status('off', 'left' + times) }[c.event] || c.event
}
