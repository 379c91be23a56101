// Sessions: which devices cause the most traffic?
import { h, replace } from '../dom.js'
import { get } from '../api.js'
import { browseTable, compareNames } from '../browse.js'
import { labelField, selectParameter } from '../controls.js'
import { bytes, count, deviceName, nodeName, number, time } from '../format.js'
import { at, deviceLink, head, partial, problem, status } from '../ui.js'

/**
 * @typedef {{key: string, client_id: string, cluster: string, node?: object, gateway: string, gateway_name?: string,
 *   remote: string, since: string, traffic: number, traffic_from_device: number, traffic_to_device: number}} Session
 * @typedef {Session & {unit: string, percent: number}} Row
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
  { name: 'Sent', kind: 'number', sortKey: s => s.traffic_from_device,
    cell: s => bytes(s.traffic_from_device) + s.unit },
  { name: 'Received', kind: 'number', sortKey: s => s.traffic_to_device,
    cell: s => bytes(s.traffic_to_device) + s.unit },
  { name: 'Cluster', sortKey: s => s.cluster, cell: s => h('a', { href: at`/clusters/${s.cluster}` }, s.cluster) },
  { name: 'Node', kind: 'wide', cell: s => nodeName(s.node) },
  { name: 'Gateway', kind: 'wide', cell: s => s.gateway_name || s.gateway },
  { name: 'Since', kind: 'wide', sortKey: s => Date.parse(s.since), cell: s => time(s.since) },
]

/** @param {import('../controls.js').Page} page */
export async function open(page) {
  /** @type {{items: {id: string, name: string}[]}[]} */
  const [clusters, gateways] = await Promise.all([page.get('/v1/clusters'), page.get('/v1/gateways')])
  for (const { items } of [clusters, gateways]) items.sort((a, b) => compareNames(a.name, b.name))
  const gatewayNames = gateways.items.map(g => [g.id, g.name])
  const fields = Object.entries({
    Traffic: selectParameter(page, 'window', [['2s', 'now'], ['20s', 'over 20 seconds'], ['0s', 'since connecting']]),
    Direction: selectParameter(page, 'by', [['both', 'both'], ['from_device', 'sent'], ['to_device', 'received']]),
    Cluster: selectParameter(page, 'cluster', [['', 'all clusters'], ...clusters.items.map(c => [c.name, c.name])]),
    Gateway: selectParameter(page, 'gateway', [['', 'all gateways'], ...gatewayNames]),
  })
  const paused = h('input', { type: 'checkbox', id: 'paused' }), summary = h('div', { class: 'browse' })
  const list = browseTable(page, {
    label: 'Sessions', columns, order: 'Busiest first', hint: `Among the ${limit} busiest`,
    empty: 'No session had traffic in this time.',
    searchText: s => [s.key, s.client_id, s.cluster, nodeName(s.node), s.gateway_name, s.remote],
  })
  page.element.append(head('Sessions', { note: 'The connected devices with the most traffic.',
    actions: [h('div', { class: 'field check' }, paused, h('label', { for: 'paused' }, 'Pause'))] }),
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
    replace(summary, warnIncomplete(ranking, Object.fromEntries(gatewayNames)),
      h('p', h('b', bytes(ranking.traffic) + unit), ` in ${count(ranking.sessions, 'session')}`,
        unit && `, measured for ${number(ranking.window_seconds)} seconds`))
    list.update(ranking.items.map(s => ({ ...s, unit, percent: 100 * s.traffic / ranking.traffic })))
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
    status('warn', `The ranking is incomplete. Upgrade ${old} to include the sessions there.`))]
}
