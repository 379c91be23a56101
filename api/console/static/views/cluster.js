// One cluster of brokers: its nodes, their problems, and emptying a node before maintenance.
import { h, replace } from '../dom.js'
import { call, url } from '../api.js'
import { ago, count, number } from '../format.js'
import { ask } from '../form.js'
import { follow } from '../live.js'
import { go } from '../main.js'
import { at, button, facts, head, notice, partial, section, sentence, status, table } from '../ui.js'
import { nodeState, onStandby, troubleText } from '../words.js'
import { askAdoption } from './adopt.js'
import { askCluster, products } from './clusterform.js'

const closing = [
  { value: 'disconnect', label: 'end now; the node publishes no wills' },
  { value: 'close', label: 'end now; the node publishes the wills' },
  { value: 'next_connect', label: 'stay until the devices connect again by themselves' },
]

const sessionsOf = (counts, cluster, node) => counts.nodes.find(n => n.cluster === cluster && n.node === node)?.sessions || 0

const gatewayOf = failure => failure.gateway_name || failure.gateway

// stateFor returns the state of a node in short: the notice above the table has the reason why gateways cannot use it.
function stateFor(node, failures) {
  const at = failures.filter(f => f.node === node.name).map(gatewayOf).sort()
  return at.length && !node.draining ? ['bad', `not usable for ${at.join(', ')}`] : nodeState({ ...node, failure: null })
}

export async function open(page, { cluster: name }) {
  const here = url`/v1/clusters/${name}`
  const nodes = h('div'), problems = h('div'), settings = h('div')
  page.element.append(head(name, { note: h('a', { href: at`/clusters` }, 'All clusters'), actions: [
    button('Busiest sessions', () => go(at`/sessions?cluster=${name}`)),
    button('Move devices', () => go(at`/moves/new` + '?from=' + encodeURIComponent(name)), { role: 'operate' }),
    button('Rebalance', () => go(at`/moves/new` + '?kind=rebalance&from=' + encodeURIComponent(name)), { role: 'operate' }),
    button('Adopt clients', () => askAdoption(name, load), { role: 'admin' }),
    button('Change', change, { role: 'admin' }),
    button('Remove', remove, { role: 'admin' }),
  ] }), problems, section('Nodes', nodes), section('Settings', settings))

  async function load() {
    const [cluster, list, failures, counts] = await Promise.all([page.get(here), page.get(here + '/nodes'), page.get(here + '/failures'), page.get('/v1/sessions:count')])
    const isWell = n => ['ok', 'busy'].includes(stateFor(n, failures.items)[0])
    list.items.sort((a, b) => isWell(a) - isWell(b))
    replace(nodes, table('Nodes', [
      { name: 'Node', cell: n => h('b', n.name) },
      { name: 'State', cell: n => status(...stateFor(n, failures.items)) },
      { name: 'Connected', kind: 'number', cell: n => count(sessionsOf(counts, name, n.name), 'device') },
      { name: 'Address', cell: n => n.address || 'not known yet' },
      { name: '', kind: 'do', cell: n => n.draining ? button('Use again', () => undrain(n), { role: 'operate', label: `Use ${n.name} again` })
        : button('Drain', () => drain(n, list.items), { role: 'operate', label: `Drain ${n.name}` }) },
    ], list.items, 'No node was found yet.'))
    const seen = Object.values(Object.groupBy(failures.items, f => JSON.stringify([f.node, f.text])))
      .map(same => h('li', status('bad', same[0].node), h('span', same[0].text, h('span', { class: 'muted' }, ` (${same.map(gatewayOf).sort().join(', ')}, ${ago(same.map(f => f.at).sort().at(-1))})`))))
    if (cluster.on_standby) seen.unshift(h('li', status('bad', name), h('span', onStandby(cluster))))
    if (cluster.trouble) seen.unshift(h('li', status('warn', 'Discovery'), h('span', troubleText(cluster.trouble))))
    replace(problems, seen.length ? h('div', { class: 'health' }, h('ul', seen)) : null, partial(failures))
    const s = cluster.spec
    replace(settings, facts([
      ['Nodes', { static: 'from a list', dns: 'found in DNS' }[s.driver] ||
        `found by the management API of ${products[s.driver] || s.driver}`],
      ['Management', (s.management_urls || []).join(', ')], ['API key', s.credential],
      ['To the nodes', s.tls?.hand_over ? 'TLS, kept when a gateway is upgraded' : s.tls ? 'TLS' : 'plain TCP'], ['Client certificate', s.tls?.cert],
      ['Commands', s.channel?.kind ? `over ${s.channel.kind === 'mqtt' ? 'MQTT' : s.channel.kind === 'http' ? 'your service' : 'the management API'}, topic ${s.channel.topic}` : 'none'],
      ['Devices', count(cluster.devices, 'record') + (s.max_devices ? ` of at most ${number(s.max_devices)}` : '')],
      ['Sessions', s.carry_sessions ? 'follow devices that leave' : null],
      ['Device subscriptions', (s.device_subscriptions || []).join(', ')],
      ['Connects', s.connects_per_second ? `at most ${number(s.connects_per_second)} a second` : null], ['Weight', number(s.weight ?? 1)], ['Standby', s.standby && h('a', { href: at`/clusters/${s.standby}` }, s.standby)],
    ]))
  }

  function drain(node, all) {
    const others = all.filter(n => n.name !== node.name && n.state === 'up' && !n.draining)
    ask({
      title: `Drain ${node.name}`, action: 'Drain', kind: 'danger',
      text: ['It gets no new devices, and those that it has go to the other nodes.', others.length ? null : h('p', status('warn', 'No other node is up. Its sessions stay until there is one.')),
        node.stop_warning ? h('p', status('warn', 'Warning'), ' ', sentence(node.stop_warning)) : null],
      fields: [{ name: 'mode', label: 'Sessions on it', type: 'select', options: closing, at: 'body.close.mode' },
        { name: 'per_second', label: 'Sessions to end each second', type: 'number', at: 'body.close.per_second', when: v => v.mode !== 'next_connect', hint: 'Empty: as many as the settings of the gateways allow' }],
      submit: v => patch(node, { draining: true, close: v.mode === 'next_connect' ? undefined : { mode: v.mode, per_second: v.per_second || undefined } }, `${node.name} drains`),
    })
  }

  const undrain = node => patch(node, { draining: false }, `${node.name} gets devices again`).catch(error => notice(error.message, 'bad'))

  async function patch(node, body, text) {
    await call('PATCH', url`/v1/clusters/${name}/nodes/${node.name}`, { body })
    notice(text)
    await load()
  }

  async function change() {
    const [cluster, { items }] = await Promise.all([page.get(here), page.get('/v1/clusters')])
    askCluster(cluster, items.map(c => c.name), () => {
      notice(`${name} is changed`)
      return load()
    })
  }

  function remove() {
    ask({
      title: `Remove ${name}`, text: 'The brokers go on, but the gateways send them no more devices. A cluster that devices belong to cannot be removed: move them first.', action: 'Remove', kind: 'danger',
      fields: [{ name: 'force', type: 'checkbox', label: 'Also if sessions wait there: their messages are lost' }],
      async submit({ force }) {
        await call('DELETE', here, { query: force ? { force } : {} })
        notice(`${name} is removed`)
        go(at`/clusters`)
      },
    })
  }

  follow({ type: 'node,change' }, page.soon(load))
  await page.every(5, load)
}
