// One application: its filters, and its state at each broker.
import { h, replace } from '../dom.js'
import { Problem, url } from '../api.js'
import { deviceName, number, time } from '../format.js'
import { ask, form } from '../form.js'
import { go } from '../main.js'
import { at, button, facts, head, notice, section, sentence, status, table } from '../ui.js'
import { failureColumns, failuresTitle, showReach, showState } from './applications.js'
import { showTrace } from './trace.js'

/** @typedef {import('./applications.js').Application} Application */

/** @type {{name: string, kind?: string, cell: (leg: import('./applications.js').Leg) => unknown}[]} */
const columns = [
  { name: 'Broker', cell: leg => h('a', { href: at`/clusters/${leg.name.split('/')[0]}` }, leg.name) },
  {
    name: 'State',
    cell: leg => leg.problem ? status('bad', 'missing')
      : status(leg.warning ? 'warn' : 'ok', leg.connected ? 'connected' : 'session stored'),
  },
  { name: 'Problem', kind: 'text', cell: leg => leg.problem || leg.warning || '–' },
]

/**
 * @param {import('../controls.js').Page} page
 * @param {{application: string}} parts
 */
export async function open(page, { application: id }) {
  const here = url`/v1/applications/${id}`
  const { client_id: clientID } = await page.get(here)
  const name = deviceName(clientID), body = h('div', { class: 'page' })
  const askToRemove = () => ask({
    title: `Remove ${name}`, action: 'Remove', kind: 'danger',
    text: 'It is disconnected, its refusals and drops are forgotten, and moves no longer wait for it. ' +
      'If it connects again, it starts a new session.',
    request: () => ({ method: 'DELETE', path: here }),
    submit() {
      notice('The application is removed')
      go(at`/applications`)
    },
  })
  page.element.append(head(name, {
    note: h('a', { href: at`/applications` }, 'All applications'),
    actions: [button('Remove', askToRemove, { role: 'operate' })],
  }), body, showCheck(page, here), showTrace(page, clientID))
  await page.every(3, async () => {
    try {
      replace(body, showDetails(await page.get(here)))
    } catch (error) {
      if (!(error instanceof Problem) || error.status !== 404) throw error
      replace(body, h('p', status('off', 'The application has left, and has no stored session.')))
    }
  })
}

/**
 * @param {import('./applications.js').Page} page
 * @param {string} path of the application
 */
function showCheck(page, path) {
  const result = h('div', { 'aria-live': 'polite' }), kinds = { ok: 'ok', failed: 'bad', unknown: 'warn' }
  return section('Would it get a device’s message?', form({
    row: true, action: 'Check', kind: '',
    fields: [{ name: 'device', label: 'Device', at: 'query.device', required: true }, { name: 'topic', label: 'Topic', at: 'query.topic' }],
    async submit(/** @type {Record<string, string>} */ query) {
      replace(result)
      /** @type {{checks: {result: keyof kinds, detail: string}[]}} */
      const { checks } = await page.get(`${path}?${new URLSearchParams(query)}`)
      replace(result, checks.map(c => h('p', status(kinds[c.result], deviceName(sentence(c.detail))))))
    },
  }), result)
}

/** @param {Application} a */
function showDetails(a) {
  const c = a.connection
  return [
    h('div', { class: 'summary' }, showState(a), showReach(a)),
    a.failures && section(failuresTitle, table(failuresTitle, failureColumns, a.failures)),
    section('Session', facts([
      ['User', a.user && deviceName(a.user)], ['Listener', a.listener], ['Kind', a.persistent ? 'persistent' : 'clean'],
      ['Left', a.left && time(a.left)], ['Expires', a.expires && time(a.expires)],
      ['Clusters', a.clusters?.map(name => name === '*' ? 'all' : name).join(', ')],
      ['Session on', a.nodes?.join(', ')], ['Behind at', a.behind?.join(', ')],
      ['Gateway', c?.gateway], ['Address', c?.remote], ['MQTT', c?.protocol], ['Since', c && time(c.since)],
      ['Messages', c && `${number(c.received)} received, ${number(c.published)} published`],
      ['Refused', c?.refused ? `${number(c.refused)}, the last one: ${c.last_refusal}` : null],
      ['Filters', showFilters(a)],
    ])),
    (a.connection || a.persistent) && section('Broker connections',
      h('p', { class: 'muted' }, 'The gateway connects to each of these brokers for the application.'),
      table('Broker connections', columns, a.legs || [])),
  ]
}

/** @param {Application} a */
function showFilters(a) {
  const shown = (a.filters || []).slice(0, 100), more = a.filter_count - shown.length
  if (a.filter_count === 0) return 'none'
  return [shown.map(filter => h('div', h('code', deviceName(filter)))),
    more > 0 && h('p', { class: 'muted' }, `And ${number(more)} more; turnout application show --all-filters lists them.`)]
}
