// Overview: is everything healthy, and if not, what is to be done?
import { h, replace } from '../dom.js'
import { chart } from '../chart.js'
import { count, number, span } from '../format.js'
import { follow } from '../live.js'
import { at, figure, head, partial, section, sentence, status, table } from '../ui.js'
import { gatewayState, nodesInWords, reasonColor, remedy, resultName, troubleText } from '../words.js'
import { nodesOf, sessionsOf } from './clusters.js'

const pause = 10 // seconds between two looks

export async function open(page) {
  const health = h('div', { class: 'health' }), figures = h('div', { class: 'figures' })
  const sessions = chart({ label: 'Devices connected, by cluster', kind: 'area', unit: 'devices' })
  const connects = chart({ label: 'Connects, by result', kind: 'bars', unit: 'connects' })
  const connack = chart({ label: 'Time until a device is accepted', format: span, axis: v => span(v) })
  const refused = h('div'), clusters = h('div'), gateways = h('div')
  page.element.append(head('Overview'), health, figures,
    h('div', { class: 'columns' }, sessions.element, connects.element, connack.element, section('Refused in the last hour', refused)),
    h('div', { class: 'columns' }, section('Clusters', clusters), section('Gateways', gateways)))

  async function load() {
    const [fleet, counts, clusterList, gatewayList, reasons, series] = await Promise.all([
      page.get('/v1/health'), page.get('/v1/sessions:count'), page.get('/v1/clusters'), page.get('/v1/gateways'),
      page.get('/v1/connections:count', { event: 'refused', since: '1h' }), page.get('/v1/series', { series: 'sessions,connects,connack_time' }),
    ])
    gatewayList.items.sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
    const nodes = await nodesOf(page, clusterList.items)
    const names = Object.fromEntries(gatewayList.items.map(g => [g.id, g.name]))
    const troubles = fleet.problems.map(describeProblem)
    replace(health, fleet.verdict === 'healthy' ? status('ok', 'Everything is healthy')
      : [h('h2', `The fleet is ${fleet.verdict}: ${count(troubles.length, 'thing needs', 'things need')} attention`), h('ul', troubles.map(([kind, where, text, todo]) => h('li', status(kind, where), h('div', h('p', sentence(text)), todo ? h('p', { class: 'todo' }, todo) : null))))],
    partial(counts, names))
    drawSeries(series)
    drawFigures(counts, series, clusterList)
    replace(refused, reasons.groups.length === 0 ? h('p', { class: 'muted empty' }, 'No device was refused.')
      : h('ul', { class: 'ranking' }, reasons.groups.slice(0, 6).map(g => h('li', h('a', { href: at`/refusals` + '?reason=' + encodeURIComponent(g.value) }, resultName(g.value)),
        h('span', { class: 'number' }, `${count(g.devices, 'device')}, ${count(g.count, 'time')}`), h('p', { class: 'muted' }, remedy(g.value))))))
    replace(clusters, table('Clusters', [
      { name: 'Cluster', cell: c => h('a', { href: at`/clusters/${c.name}` }, c.name) },
      { name: 'Nodes', cell: c => status(...nodesInWords(nodes[c.name])) },
      { name: 'Connected', kind: 'number', cell: c => count(sessionsOf(counts, c.name), 'device') },
    ], clusterList.items, 'No broker cluster was added yet. Devices have nowhere to go.'))
    const through = Object.fromEntries(counts.gateways.map(g => [g.id, g.sessions]))
    replace(gateways, table('Gateways', [
      { name: 'Gateway', cell: g => g.name },
      { name: 'State', cell: g => status(...gatewayState(g)) },
      { name: 'Connected', kind: 'number', cell: g => g.id in through ? count(through[g.id], 'device') : '–' },
    ], gatewayList.items))
  }

  function drawSeries(list) {
    const all = pick => list.items.filter(pick), start = Date.parse(list.start), step = list.step_seconds
    sessions.update({ start, step, series: all(s => s.name === 'sessions').map(s => ({ name: s.label || 'other clusters', values: s.values })) })
    connects.update({ start, step, series: all(s => s.name === 'connects' && s.label !== 'probe').map(s => ({ name: resultName(s.label), values: s.values, color: reasonColor(s.label) })) })
    connack.update({ start, step, series: all(s => s.name === 'connack_time').map(s => ({ name: s.label === 'p99' ? 'slowest 1 %' : s.label, values: s.values })) })
  }

  function drawFigures(counts, series, list) {
    const minute = 60 / series.step_seconds
    const lately = pick => series.items.filter(s => s.name === 'connects' && pick(s.label)).flatMap(s => s.values.slice(-minute)).reduce((a, b) => a + (b || 0), 0)
    const median = series.items.find(s => s.name === 'connack_time' && s.label === 'median')?.values.findLast(v => v !== null)
    const recorded = list.items.reduce((sum, c) => sum + c.devices, 0)
    replace(figures,
      figure('Connected', number(counts.sessions), counts.sessions === 1 ? 'device' : 'devices'),
      figure('Recorded', number(recorded), recorded === 1 ? 'device' : 'devices'),
      figure('Accepted', number(lately(l => l === 'accepted')), 'in the last minute'),
      figure('Refused', number(lately(l => l !== 'accepted' && l !== 'probe')), 'times in the last minute'),
      figure('Accepted within', median === undefined ? '–' : span(median), median === undefined ? '' : 'median'))
  }

  follow({ type: 'alarm,node,gateway' }, page.soon(load))
  await page.every(pause, load)
}

// describeProblem returns the colour, place, text and remedy of a problem of the fleet.
function describeProblem(p) {
  const where = p.cluster ? h('a', { href: at`/clusters/${p.cluster}` }, p.node ? `${p.cluster}: ${p.node}` : p.cluster)
    : p.gateways?.join(', ') || 'This gateway'
  if (p.kind === 'discovery') return ['warn', where, troubleText(p.text)]
  const link = { move: at`/moves`, cluster_down: at`/clusters`, cluster_refusing: at`/refusals` }[p.alarm]
  const aboutBrokers = ['cluster_down', 'cluster_refusing', 'sessions_lost'].includes(p.alarm)
  const todo = link ? h('a', { href: link }, p.remedy) : p.remedy
  return [p.alarm ? 'bad' : 'warn', aboutBrokers ? 'Brokers' : where, p.text, todo]
}
