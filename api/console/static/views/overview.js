// Overview: is everything healthy, and if not, what is to be done? Its height does not grow with the fleet.
import { h, replace } from '../dom.js'
import { compareNames } from '../browse.js'
import { chart } from '../chart.js'
import { clusterColumns, loadClusters } from '../clusterstate.js'
import { selectTimeRange } from '../controls.js'
import { bytes, count, number, span } from '../format.js'
import { follow } from '../live.js'
import { namedLines, sumLines, toRates } from '../series.js'
import { at, figure, head, partial, section, status, table } from '../ui.js'
import { gatewayState, reasonColor, remedy, resultName } from '../words.js'
import { makeHealthBox } from './health.js'
import { bar, moveState, title } from './moves.js'

/**
 * @typedef {{name: string, label?: string, values: import('../series.js').Values}} Series
 * @typedef {{start: string, step_seconds: number, items: Series[]}} SeriesList
 * @typedef {{id: string, name: string}} Gateway
 * @typedef {{id: number, state: string, reason?: string}} Move
 */

const maxRows = 6

/** @param {import('../controls.js').Page} page */
export async function open(page) {
  const range = selectTimeRange(page), health = makeHealthBox(), charts = makeCharts()
  const figures = h('div', { class: 'figures' }), moves = h('div'), refused = h('section')
  const tables = h('div', { class: 'columns' })
  page.element.append(head('Overview', { actions: [range.element] }), health.element, figures, moves,
    h('div', { class: 'columns' }, charts.elements, refused), tables)

  /** Shows everything but the moves. */
  async function load() {
    const since = range.value
    const [fleet, gateways, reasons, series] = await Promise.all([
      loadClusters(page), page.get('/v1/gateways'), page.get('/v1/connections:count', { event: 'refused', since }),
      page.get('/v1/series', { series: 'sessions,connects,connack_time,messages,bytes', since, clusters: namedLines }),
    ])
    if (since !== range.value) return
    const { clusters, counts } = fleet
    const names = Object.fromEntries(gateways.items.map((/** @type {Gateway} */ g) => [g.id, g.name]))
    clusters.sort((a, b) => b.severity - a.severity || b.sessions - a.sessions)
    health.update(fleet.health, clusters, partial(series.partial ? series : counts, names))
    charts.update(series, clusters.length)
    replace(figures, showFigures(series, counts.sessions, clusters.reduce((sum, c) => sum + c.devices, 0)))
    replace(refused, h('h2', `Refused in the ${range.text}`), showReasons(reasons.groups, since))
    replace(tables, showFirstRows('Clusters', at`/clusters`, clusterColumns, clusters,
      'No broker cluster was added yet. Devices have nowhere to go.'), showGateways(gateways.items, counts.gateways))
  }

  follow({ type: 'alarm,node,gateway' }, page.soon(load))
  const loadMoves = async () => replace(moves, showMoves((await page.get('/v1/moves')).items))
  await Promise.all([page.every(10, load), page.every(3, loadMoves)])
}

/** Makes the charts of the page. */
function makeCharts() {
  const sessions = chart({ label: 'Devices connected, by cluster', kind: 'area', unit: 'devices' })
  const messages = chart({ label: 'Messages per second', unit: 'per second' })
  const connects = chart({ label: 'Connects, by result', kind: 'bars', unit: 'connects' })
  const traffic = chart({ label: 'Bytes per second', format: v => bytes(v) + '/s' })
  const connack = chart({ label: 'Time until a device is accepted', format: span, axis: span })
  return {
    elements: [sessions, messages, connects, traffic, connack].map(c => c.element),
    /**
     * @param {SeriesList} list
     * @param {number} clusters how many there are
     */
    update(list, clusters) {
      const start = Date.parse(list.start), step = list.step_seconds
      const pickLines = (/** @type {string} */ name) =>
        list.items.filter(s => s.name === name).map(s => ({ name: s.label || '', values: s.values }))
      const pickRates = (/** @type {string} */ name) => pickLines(name)
        .map(s => ({ name: s.name === 'from_device' ? 'from devices' : 'to devices', values: toRates(s.values, step) }))
      const named = pickLines('sessions').filter(s => s.name), others = clusters - named.length
      const rest = pickLines('sessions').filter(s => !s.name)
        .map(s => ({ ...s, name: others > 0 ? count(others, 'other cluster') : 'removed clusters', color: 'rest' }))
      sessions.update({ start, step, series: [...named, ...rest] })
      messages.update({ start, step, series: pickRates('messages') })
      traffic.update({ start, step, series: pickRates('bytes') })
      connects.update({ start, step, series: pickLines('connects').filter(s => s.name !== 'probe')
        .map(s => ({ ...s, name: resultName(s.name), color: reasonColor(s.name) })) })
      connack.update({ start, step, series: pickLines('connack_time')
        .map(s => s.name === 'p99' ? { ...s, name: 'slowest 1 %' } : s) })
    },
  }
}

/**
 * @param {SeriesList} list
 * @param {number} connected
 * @param {number} recorded
 */
function showFigures({ items, step_seconds: step }, connected, recorded) {
  const connects = items.filter(s => s.name === 'connects' && s.label !== 'probe')
  const [accepted, refused] = [true, false].map(wanted =>
    sumLines(connects.filter(s => (s.label === 'accepted') === wanted)).slice(-60 / step)
      .map(Number).reduce((a, b) => a + b, 0))
  const median = items.find(s => s.name === 'connack_time' && s.label === 'median')?.values.filter(Boolean).at(-1)
  const messages = toRates(sumLines(items.filter(s => s.name === 'messages')), step).at(-1)
  return [
    figure('Connected', number(connected), connected === 1 ? 'device' : 'devices', `${number(recorded)} recorded`),
    figure('Messages', number(messages), 'per second', h('a', { href: at`/sessions` }, 'Busiest connections')),
    figure('Accepted', number(accepted), accepted === 1 ? 'connect' : 'connects', 'in the last minute'),
    figure('Refused', number(refused), refused === 1 ? 'connect' : 'connects', 'in the last minute'),
    figure('Accepted within', median ? span(median) : '–', '', 'median'),
  ]
}

/**
 * @param {{value: string, devices: number, count: number}[]} groups
 * @param {string} since
 */
function showReasons(groups, since) {
  if (groups.length === 0) return h('p', { class: 'muted empty' }, 'No device was refused.')
  return h('ul', { class: 'ranking' }, groups.slice(0, maxRows).map(g => h('li',
    h('a', { href: at`/refusals?reason=${g.value}&since=${since}` }, resultName(g.value)),
    h('span', { class: 'number' }, `${count(g.devices, 'device')}, ${count(g.count, 'time')}`),
    h('p', { class: 'muted' }, remedy(g.value)))))
}

/**
 * Shows the start of a list, with a link to the page that has all of it.
 * @template Row
 * @param {string} label
 * @param {string} href
 * @param {import('../browse.js').Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {string} [empty]
 */
function showFirstRows(label, href, columns, rows, empty) {
  const first = table(label, columns, rows.slice(0, maxRows), empty)
  first.classList.add('compact')
  return section(label, first,
    rows.length > maxRows && h('p', h('a', { href }, `All ${number(rows.length)} ${label.toLowerCase()}`)))
}

/** @param {string[]} state kind and text */
const showState = ([kind, text]) => status(kind, text)

/**
 * @param {Gateway[]} gateways
 * @param {{id: string, sessions: number}[]} counts
 */
function showGateways(gateways, counts) {
  const through = new Map(counts.map(g => [g.id, g.sessions]))
  const isWell = (/** @type {Gateway} */ g) => Number(gatewayState(g)[0] === 'ok')
  return showFirstRows('Gateways', at`/gateways`, [
    { name: 'Gateway', cell: g => g.name },
    { name: 'State', cell: g => showState(gatewayState(g)) },
    { name: 'Connected', kind: 'number', cell: g => number(through.get(g.id)) },
  ], gateways.sort((a, b) => isWell(a) - isWell(b) || compareNames(a.name, b.name)))
}

/** @param {Move[]} all */
function showMoves(all) {
  const moves = ['stopped', 'running', 'reverting', 'paused', 'waiting'].flatMap(s => all.filter(m => m.state === s))
  return moves.length > 0 && showFirstRows('Moves in progress', at`/moves`, [
    { name: 'Move', cell: m => h('a', { href: at`/moves/${m.id}` }, title(m)) },
    { name: 'State', cell: m => [showState(moveState(m)), m.reason && h('p', { class: 'muted' }, m.reason)] },
    { name: 'Progress', kind: 'text', cell: bar },
  ], moves)
}
