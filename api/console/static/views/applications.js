// Applications: backends that connect once for all clusters.
import { h, replace } from '../dom.js'
import { deviceName, number } from '../format.js'
import { at, head, partial, status, table } from '../ui.js'

/**
 * @typedef {{name: string, connected: boolean, subscribed: boolean, problem?: string, warning?: string}} Leg
 * @typedef {{gateway: string, remote?: string, protocol: string, since: string, received: number, published: number,
 *   refused: number, last_refusal?: string}} Connection
 * @typedef {{id: string, client_id: string, user?: string, listener: string, state: string, persistent: boolean,
 *   left?: string, expires?: string, connection?: Connection, filter_count: number, leg_count: number,
 *   missing_legs: number, filters?: string[], legs?: Leg[], clusters?: string[], nodes?: string[],
 *   behind?: string[]}} Application
 * @typedef {{element: HTMLElement, get: (path: string) => Promise<any>,
 *   every: (seconds: number, load: () => Promise<void>) => Promise<void>}} Page
 */

/** @type {{name: string, kind?: string, cell: (a: Application) => unknown}[]} */
const columns = [
  { name: 'Client ID', cell: a => h('a', { href: at`/applications/${a.id}`, class: 'key' }, deviceName(a.client_id)) },
  { name: 'User', cell: a => a.user ? h('span', { class: 'key' }, deviceName(a.user)) : '–' },
  { name: 'State', cell: showState },
  { name: 'Brokers', cell: showReach },
  { name: 'Session', cell: a => a.persistent ? 'persistent' : 'clean' },
  { name: 'Gateway', cell: a => a.connection?.gateway || '–' },
  { name: 'Filters', kind: 'number', cell: a => number(a.filter_count) },
]

/** @param {Page} page */
export async function open(page) {
  const list = h('div')
  page.element.append(head('Applications', { note: 'Backends that connect once for all clusters.' }), list)
  await page.every(3, async () => {
    const answer = await page.get('/v1/applications')
    const empty = 'There are none. Applications connect to a listener with the role application.'
    replace(list, partial(answer), table('Applications', columns, answer.items, empty))
  })
}

/** @param {Application} a */
export function showState(a) {
  return status({ connected: 'ok', away: 'off' }[a.state] || 'warn', a.state)
}

/** @param {Application} a */
export function showReach(a) {
  if (a.missing_legs) return status('bad', `misses ${number(a.missing_legs)} of ${number(a.leg_count)}`)
  return status(a.leg_count ? 'ok' : 'off', `reaches ${number(a.leg_count)} of ${number(a.leg_count)}`)
}
