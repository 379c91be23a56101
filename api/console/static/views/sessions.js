// Sessions: which devices cause the most traffic?
import { h, replace } from '../dom.js'
import { get } from '../api.js'
import { browseTable, compareNames } from '../browse.js'
import { labelField, selectParameter } from '../controls.js'
import { bytes, count, deviceName, nodeName, number, time } from '../format.js'
import { at, deviceLink, head, partial, problem, status } from '../ui.js'
import { watchOffenders } from './limits.js'

/**
 * @typedef {{key: string, client_id: string, cluster: string, node?: object, gateway: string, gateway_name?: string,
 *   remote: string, since: string, traffic: number, traffic_from_device: number, traffic_to_device: number,
 *   refused?: number}} Session
 * @typedef {Session & {format: (n: number) => string, percent: number}} Row
 * @typedef {{items: Session[], window_seconds: number, sessions: number, traffic: number, missing?: string[],
 *   outdated?: string[]}} Ranking
 */

const limit = 100

/** @type {import('../browse.js').Column<Row>[]} */
const columns = [
  { name: 'Device', kind: 'name', sortKey: s => s.key, cell: s => [s.key ? deviceLink(s.key) : 'without a key',
    s.client_id !== s.key && h('p', { class: 'muted key' }, deviceName(s.client_id))] },
  { name: 'Share', kind: 'short', cell: s => h('div', { class: 'bar share' },
    h('progress', { max: 100, value: s.percent, 'aria-hidden': 'true' }), `${s.percent.toFixed(1)} %`) },
  { name: 'In', kind: 'number', sortKey: s => s.traffic_from_device,
    cell: s => s.format(s.traffic_from_device) },
  { name: 'Out', kind: 'number', sortKey: s => s.traffic_to_device,
    cell: s => s.format(s.traffic_to_device) },
  { name: 'Cluster', sortKey: s => s.cluster,
    cell: s => s.cluster ? h('a', { href: at`/clusters/${s.cluster}` }, s.cluster) : '–' },
  { name: 'Node', kind: 'wide', cell: s => nodeName(s.node) },
  { name: 'Gateway', kind: 'wide', cell: s => s.gateway_name || s.gateway },
  { name: 'Since', kind: 'wide', sortKey: s => Date.parse(s.since), cell: s => time(s.since) },
]

/** @type {typeof columns} */
const connectColumns = [
  ...columns.slice(0, 2),
  { name: 'Connects', kind: 'number', sortKey: s => s.traffic, cell: s => s.format(s.traffic) },
  { name: 'Refused', kind: 'number', sortKey: s => s.refused || 0, cell: s => s.format(s.refused || 0) },
  ...columns.filter(c => c.name === 'Cluster'),
  { name: 'Remote', kind: 'wide', cell: s => s.remote },
  { name: 'Last', kind: 'wide', sortKey: s => Date.parse(s.since), cell: s => time(s.since) },
]

/** @param {import('../controls.js').Page} page */
export async function open(page) {
  /** @type {{items: {id: string, name: string}[]}[]} */
  const [clusters, gateways] = await Promise.all([page.get('/v1/clusters'), page.get('/v1/gateways')])
  for (const { items } of [clusters, gateways]) items.sort((a, b) => compareNames(a.name, b.name))
  const gatewayNames = gateways.items.map(g => [g.id, g.name])
  const direction = selectParameter(page, 'by', [['both', 'both'], ['from_device', 'in'], ['to_device', 'out']])
  const fields = Object.entries({
    Count: selectParameter(page, 'count', [['', 'bytes'], ['messages', 'messages'], ['connects', 'connects']]),
    Traffic: selectParameter(page, 'window', [['2s', 'now'], ['20s', 'over 20 seconds'], ['0s', 'total']]),
    Direction: direction,
    Cluster: selectParameter(page, 'cluster', [['', 'all clusters'], ...clusters.items.map(c => [c.name, c.name])]),
    Gateway: selectParameter(page, 'gateway', [['', 'all gateways'], ...gatewayNames]),
  })
  const paused = h('input', { type: 'checkbox', id: 'paused' }), summary = h('div', { class: 'browse' })
  const [sessions, connects] = [columns, connectColumns].map(shown => browseTable(page, {
    label: 'Connections', columns: shown, order: 'Busiest first', hint: `Among the ${limit} busiest`,
    empty: shown === columns ? 'No connection had traffic in this time.' : 'No device connected in this time.',
    searchText: s => [s.key, s.client_id, s.cluster, nodeName(s.node), s.gateway_name, s.remote],
  }))
  let list = sessions
  page.element.append(head('Connections', { note: 'The busiest devices. In is from the device, and out is to it. Count connects to find devices that send and leave.',
    actions: [h('div', { class: 'field check' }, paused, h('label', { for: 'paused' }, 'Pause'))] }),
  watchOffenders(page),
  h('div', { class: 'filters' }, fields.map(([label, select]) => labelField(label, select, 'half'))),
  summary, list.element)

  let asked = '', measuring = false, request = new AbortController()
  page.signal.addEventListener('abort', () => request.abort())
  await page.every(5, async () => {
    const query = Object.fromEntries(fields.map(([, select]) => [select.id, select.value]))
    const changed = JSON.stringify(query) !== asked
    if (!changed && (measuring || paused.checked)) return
    if (changed) {
      replace(summary, status('busy', 'Measuring…'))
      direction.disabled = query.count === 'connects'
      const next = direction.disabled ? connects : sessions
      if (next !== list) list.element.replaceWith(next.element)
      list = next
      list.element.hidden = true
    }
    asked = JSON.stringify(query)
    measuring = true
    request.abort()
    const { signal } = request = new AbortController()
    /** @type {Ranking | Error} */
    const ranking = await get('/v1/sessions:top', { ...query, limit }, { signal }).catch(error => error)
    if (signal.aborted) return
    measuring = false
    if (ranking instanceof Error) return replace(summary, problem(ranking))
    if (paused.checked && !changed) return
    const unit = ranking.window_seconds ? '/s' : ''
    const format = (/** @type {number} */ n) => (query.count ? number(n) : bytes(n)) + unit
    const sum = query.count ? count(ranking.traffic, query.count.slice(0, -1)) + unit : format(ranking.traffic)
    replace(summary, warnIncomplete(ranking, Object.fromEntries(gatewayNames)),
      h('p', h('b', sum),
        list === connects ? ` by ${count(ranking.sessions, 'device')}` : ` in ${count(ranking.sessions, 'connection')}`,
        unit && `, measured for ${number(ranking.window_seconds)} seconds`))
    list.update(ranking.items.map(s => ({ ...s, format, percent: 100 * s.traffic / ranking.traffic })))
  })
}

/**
 * Names the gateways whose sessions are not in the ranking.
 * @param {Ranking} ranking
 * @param {Record<string, string>} names of gateways by id
 */
function warnIncomplete({ missing = [], outdated = [] }, names) {
  const silent = missing.filter(id => !outdated.includes(id)), old = outdated.map(id => names[id] || id).join(', ')
  return [partial({ partial: silent.length > 0, missing: silent }, names), old && h('p', { class: 'partial' },
    status('warn', `The ranking is incomplete. Upgrade ${old} to include the connections there.`))]
}
