// One cluster of brokers: its nodes, their problems, and whether it is safe to stop.
import { h, replace } from '../dom.js'
import { url } from '../api.js'
import { ago, count, number } from '../format.js'
import { ask } from '../form.js'
import { follow } from '../live.js'
import { go } from '../main.js'
import { watchStopCheck } from '../stopcheck.js'
import { at, button, facts, head, notice, partial, section, status, table } from '../ui.js'
import { onStandby, troubleText } from '../words.js'
import { askAdoption } from './adopt.js'
import { askCluster, products } from './clusterform.js'
import { describeLimits } from './limits.js'
import { countSessions, describeState, drainButton, gatewayOf, showNodeState } from './node.js'

export async function open(page, { cluster: name }) {
  const here = url`/v1/clusters/${name}`
  const nodes = h('div'), problems = h('div'), settings = h('div'), stop = watchStopCheck(page, here)
  const pageOf = node => at`/clusters/${name}/nodes/${node.name}`
  const adopt = button('Adopt clients', () => askAdoption(name, load), { role: 'admin' })
  page.element.append(head(name, { note: h('a', { href: at`/clusters` }, 'All clusters'), actions: [
    button('Busiest connections', () => go(at`/sessions?cluster=${name}`)),
    button('Move devices', () => go(at`/moves/new` + '?from=' + encodeURIComponent(name)), { role: 'operate' }),
    button('Rebalance', () => go(at`/moves/new` + '?kind=rebalance&from=' + encodeURIComponent(name)), { role: 'operate' }),
    adopt,
    button('Change', change, { role: 'admin' }),
    button('Remove', remove, { role: 'admin' }),
  ] }), problems, section('Nodes', nodes), stop.element, section('Settings', settings))

  async function load() {
    const [cluster, list, failures, counts] = await Promise.all([page.get(here), page.get(here + '/nodes'), page.get(here + '/failures'), page.get('/v1/sessions:count')])
    if (!products[cluster.spec.driver]) adopt?.remove() // only a management API lists clients
    const isWell = n => ['ok', 'busy'].includes(describeState(n, failures.items)[0])
    stop.update([cluster.version, cluster.devices > 0, list.items.map(n => n.name), counts.partial,
      counts.nodes.some(n => n.cluster === name && n.sessions > 0)])
    list.items.sort((a, b) => isWell(a) - isWell(b))
    replace(nodes, table('Nodes', [
      { name: 'Node', cell: n => h('a', { href: pageOf(n) }, n.name) },
      { name: 'State', cell: n => showNodeState(n, failures.items) },
      { name: 'Connected', kind: 'number', cell: n => count(countSessions(counts, name, n.name), 'device') },
      { name: 'Address', cell: n => n.address || 'not known yet' },
      { name: '', kind: 'do', cell: n => drainButton(name, n, list.items, draining => draining ? go(pageOf(n)) : load()) },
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
      ['Capacity', s.capacity ? count(s.capacity, 'device') : null],
      ['Sessions', s.carry_sessions ? 'follow devices that leave' : null],
      ['Device subscriptions', (s.device_subscriptions || []).join(', ')],
      ['Device limits', describeLimits(s.device_limits)],
      ['Connects', s.connects_per_second ? `at most ${number(s.connects_per_second)} a second` : null], ['Weight', number(s.weight ?? 1)], ['Standby', s.standby && h('a', { href: at`/clusters/${s.standby}` }, s.standby)],
      ['Without a quorum', s.standby_without_quorum ? 'gateways switch to the standby by themselves' : null],
    ]))
  }

  async function change() {
    const [cluster, { items }] = await Promise.all([page.get(here), page.get('/v1/clusters')])
    askCluster(cluster, items.map(c => c.name), () => {
      notice(`${name} is changed`)
      stop.expedite()
      return load()
    })
  }

  function remove() {
    ask({
      title: `Remove ${name}`, text: 'The brokers keep running, but the gateways send them no more devices. A cluster that devices belong to cannot be removed: move them first.', action: 'Remove', kind: 'danger',
      request: () => ({ method: 'DELETE', path: here }),
      submit() {
        notice(`${name} is removed`)
        go(at`/clusters`)
      },
    })
  }

  const reload = page.soon(load)
  follow({ type: 'node,change' }, event => {
    stop.noteEvent(event)
    reload()
  })
  await page.every(5, load)
}
