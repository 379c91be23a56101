// Alarm history: what was wrong, when and why?
import { h, replace } from '../dom.js'
import { labelField, selectParameter } from '../controls.js'
import { count, span, time } from '../format.js'
import { follow } from '../live.js'
import { at, head, partial, sentence, status, table } from '../ui.js'
import { troubleText } from '../words.js'

/**
 * @typedef {{kind: string, alarm?: string, cluster?: string, node?: string, gateway?: string, cause: string,
 *   state: string, start: string, last_seen: string, end?: string, end_unwatched?: boolean, times: number,
 *   seen_by: string[], consequences?: Problem[], isConsequence?: boolean}} Problem
 * @typedef {{items: Problem[], more?: boolean, gaps?: {from: string, to: string}[], dropped_until?: string,
 *   unsaved?: string[]}} History
 */

const limit = 200
const ranges = [['15m', 'last 15 minutes'], ['1h', 'last hour'], ['24h', 'last 24 hours'], ['168h', 'last 7 days'],
  ['720h', 'last 30 days']]

/** @type {import('../browse.js').Column<Problem>[]} */
const columns = [
  { name: 'Problem', cell: showSubject },
  { name: 'Cause', kind: 'text', cell: showCause },
  { name: 'Start', cell: p => time(p.start) },
  { name: 'End', cell: showEnd },
]

/** @param {import('../controls.js').Page} page */
export async function open(page) {
  const since = selectParameter(page, 'since', ranges, '24h'), list = h('div'), warnings = h('div')
  const moment = h('input', { type: 'datetime-local', id: 'at', value: page.query.at || '', onchange() {
    page.setQuery({ ...page.query, at: moment.value })
    dispatchEvent(new Event('refresh'))
  } })
  page.element.append(
    head('Alarm history', { note: 'What was wrong, the latest first. Consequences are listed below their cause.' }),
    h('div', { class: 'filters' }, labelField('Time', since), labelField('Or at this minute', moment)), warnings, list)

  let latest = 0
  /** Shows the problems of the chosen time. */
  async function load() {
    const mine = ++latest, chosen = new Date(moment.value).getTime()
    since.disabled = Boolean(moment.value)
    if (moment.value && !(chosen > 0 && chosen <= Date.now())) {
      replace(warnings)
      replace(list, h('p', { class: 'muted empty' }, 'Choose a time in the past.'))
      return
    }
    const when = moment.value ? { at: new Date(chosen).toISOString() } : { since: since.value }
    /** @type {History} */
    const history = await page.get('/v1/alarms/history', { ...when, limit })
    if (mine !== latest) return
    const rows = history.items.flatMap(p => [p, ...(p.consequences || []).map(c => ({ ...c, isConsequence: true }))])
    replace(warnings, partial(history), showGaps(history))
    replace(list, table('Problems', columns, rows, 'No problem was recorded in this time.'))
  }

  follow({ type: 'alarm,node,gateway' }, page.soon(load))
  await page.every(5, load)
}

/** @param {History} history */
function showGaps({ gaps = [], dropped_until: dropped, unsaved, more }) {
  const texts = [
    ...gaps.map(gap => ['There is no record from ', time(gap.from), ' to ', time(gap.to), '. ']),
    dropped && ['Some problems up to ', time(dropped), ' were dropped for lack of room. '],
    unsaved && `${unsaved.join(', ')} cannot write the history to disk. `,
    more && `Only the latest ${limit} problems are shown.`,
  ].filter(Boolean)
  return texts.length > 0 && h('p', { class: 'partial' }, status('warn', texts.flat()))
}

/** @param {Problem} p */
function showSubject(p) {
  const name = p.alarm ? p.alarm + (p.gateway ? ` on ${p.gateway}` : '')
    : p.cluster ? h('a', { href: at`/clusters/${p.cluster}` }, p.node ? `${p.cluster}: ${p.node}` : p.cluster)
      : h('a', { href: at`/gateways` }, p.gateway)
  return p.isConsequence ? h('span', { class: 'muted' }, '↳ caused ', name) : h('b', name)
}

/** @param {Problem} p */
function showCause(p) {
  return [sentence(p.kind === 'discovery' ? troubleText(p.cause) : p.cause),
    !p.isConsequence && h('p', { class: 'muted' }, `Seen by ${p.seen_by.join(', ')}`)]
}

/** @param {Problem} p */
function showEnd(p) {
  const lasted = span(Math.max(1, Math.round((Date.parse(p.end || p.last_seen) - Date.parse(p.start)) / 1000)))
  const [end, detail] = p.state === 'active' ? [status(p.kind === 'drain' ? 'busy' : 'bad', 'still active'), `for ${lasted}`]
    : !p.end ? [status('warn', 'unknown'), ['last seen ', time(p.last_seen)]]
      : p.end_unwatched ? [['by ', time(p.end)], ['last seen ', time(p.last_seen)]]
        : [time(p.end), `lasted ${lasted}`]
  return [end, h('p', { class: 'muted' }, detail, p.times > 1 && `, on and off ${count(p.times, 'time')}`)]
}
