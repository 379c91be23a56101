// Applications: backends that connect once for all clusters.
import { h, replace } from '../dom.js'
import { deviceName, number, time } from '../format.js'
import { at, head, partial, section, sentence, status, table } from '../ui.js'

/**
 * @typedef {{name: string, connected: boolean, subscribed: boolean, problem?: string, warning?: string}} Leg
 * @typedef {{gateway: string, remote?: string, protocol: string, since: string, received: number, published: number,
 *   refused: number, last_refusal?: string}} Connection
 * @typedef {{outcome: string, reason: string, count: number, last: string, detail: string, remedy?: string}} Failure
 * @typedef {{id: string, client_id: string, user?: string, listener: string, state: string, persistent: boolean,
 *   left?: string, expires?: string, connection?: Connection, filter_count: number, leg_count: number,
 *   missing_legs: number, filters?: string[], legs?: Leg[], clusters?: string[], nodes?: string[],
 *   behind?: string[], failures?: Failure[]}} Application
 * @typedef {{element: HTMLElement, get: (path: string) => Promise<any>,
 *   every: (seconds: number, load: () => Promise<void>) => Promise<void>}} Page
 */

/** @type {{name: string, kind?: string, cell: (a: Application) => unknown}[]} */
const columns = [
  { name: 'Client ID', cell: showLink },
  { name: 'User', cell: a => a.user ? h('span', { class: 'key' }, deviceName(a.user)) : '–' },
  { name: 'State', cell: showState },
  { name: 'Broker connections', cell: showReach },
  { name: 'Last hour', cell: a => showFailureCounts(a) || '–' },
  { name: 'Session', cell: a => a.persistent ? 'persistent' : 'clean' },
  { name: 'Gateway', cell: a => a.connection?.gateway || '–' },
  { name: 'Filters', kind: 'number', cell: a => number(a.filter_count) },
]

/** @type {{name: string, kind?: string, cell: (f: Failure) => unknown}[]} */
export const failureColumns = [
  { name: 'What', kind: 'short', cell: f => status(f.outcome === 'dropped' ? 'bad' : 'warn', `${number(f.count)} ${f.outcome}`) },
  { name: 'Last', cell: f => time(f.last) },
  { name: 'Why', kind: 'text', cell: f => [h('p', sentence(f.detail)), f.remedy && h('p', { class: 'todo' }, 'Remedy: ' + f.remedy)] },
]

export const failuresTitle = 'Refused, dropped and flagged'

/** @param {Page} page */
export async function open(page) {
  const list = h('div', { class: 'page' })
  page.element.append(head('Applications', { note: 'Backends that connect once for all clusters.' }), list)
  await page.every(3, async () => {
    const answer = await page.get('/v1/applications')
    const empty = 'There are none. Applications connect to a listener with the role application.'
    replace(list, partial(answer), table('Applications', columns, answer.items, empty), showAllFailures(answer.items))
  })
}

/** @param {Application[]} applications */
function showAllFailures(applications) {
  const most = 50
  const rows = applications.flatMap(a => (a.failures || []).map(f => ({ ...f, application: a })))
  rows.sort((a, b) => Date.parse(b.last) - Date.parse(a.last))
  const who = { name: 'Client ID', kind: 'name', cell: (/** @type {{application: Application}} */ row) => showLink(row.application) }
  return rows.length > 0 && section(failuresTitle, table(failuresTitle, [who, ...failureColumns], rows.slice(0, most)),
    rows.length > most && h('p', { class: 'muted' }, `The latest ${most}. Each application's page has all of its own.`))
}

/** @param {Application} a */
function showLink(a) {
  return h('a', { href: at`/applications/${a.id}`, class: 'key' }, deviceName(a.client_id))
}

/** @param {Application} a */
function showFailureCounts(a) {
  const counts = ['dropped', 'refused', 'flagged'].flatMap(outcome => {
    const n = (a.failures || []).reduce((sum, f) => f.outcome === outcome ? sum + f.count : sum, 0)
    return n ? [`${number(n)} ${outcome}`] : []
  })
  return counts.length > 0 && status(a.failures?.some(f => f.outcome === 'dropped') ? 'bad' : 'warn', counts.join(', '))
}

/** @param {Application} a */
export function showState(a) {
  return status({ connected: 'ok', away: 'off' }[a.state] || 'warn', a.state)
}

/** @param {Application} a */
export function showReach(a) {
  if (!a.connection && !a.persistent) return status('off', 'no session')
  if (a.missing_legs) return status('bad', `misses ${number(a.missing_legs)} of ${number(a.leg_count)}`)
  return status(a.leg_count ? 'ok' : 'off', `reaches ${number(a.leg_count)} of ${number(a.leg_count)}`)
}
