// Shared topics: filters whose messages the gateways copy between brokers.
import { h, replace } from '../dom.js'
import { url } from '../api.js'
import { count, number, time } from '../format.js'
import { ask } from '../form.js'
import { button, facts, head, notice, partial, section, sentence, status, table } from '../ui.js'

/**
 * @typedef {{name: string, connected: boolean, received: number, sent: number, missed: number, dropped: number,
 *   problem?: string, warning?: string, loss?: string, loss_time?: string}} Member
 * @typedef {{filter: string, clusters: string[], credential?: string, state: string, problem?: string, gateway?: string,
 *   members: Member[]}} Topic
 * @typedef {{filter?: string, clusters?: string, credential?: string}} Values
 * @typedef {{element: HTMLElement, get: (path: string) => Promise<any>,
 *   every: (seconds: number, load: () => Promise<void>) => Promise<void>}} Page
 */

/** @type {Record<string, string>} */
const shapes = { running: 'ok', starting: 'busy', degraded: 'warn', stopped: 'bad' }

/** @type {{name: string, kind?: string, cell: (m: Member) => unknown}[]} */
const columns = [
  { name: 'Broker', kind: 'name', cell: m => m.name },
  { name: 'State', kind: 'short', cell: m => m.connected ? status('ok', 'connected') : status('bad', 'not connected') },
  { name: 'Received', kind: 'number', cell: m => number(m.received) },
  { name: 'Sent', kind: 'number', cell: m => number(m.sent) },
  { name: 'Missed', kind: 'number', cell: m => number(m.missed) },
  { name: 'Dropped', kind: 'number', cell: m => number(m.dropped) },
  { name: 'Problem', kind: 'text', cell: showProblems },
]

/** @param {Page} page */
export async function open(page) {
  const list = h('div', { class: 'page' })
  page.element.append(head('Shared topics', {
    note: 'Devices on different brokers hear each other only on these topics.',
    actions: [button('Share a topic', () => edit(null), { role: 'admin', kind: 'primary' })],
  }), list)
  /** @type {Topic[]} */
  let topics = []

  /** Shows the current topics. */
  async function load() {
    const answer = await page.get('/v1/shared-topics')
    topics = answer.items
    replace(list, partial(answer), topics.length ? topics.map(showTopic) : h('p', { class: 'muted empty' }, 'No topic is shared.'))
  }

  /** @param {Topic} topic */
  function showTopic(topic) {
    return section(topic.filter,
      facts([
        ['State', status(shapes[topic.state] || 'off', topic.state)], ['Problem', topic.problem],
        ['Clusters', topic.clusters.includes('*') ? 'all' : topic.clusters.join(', ')],
        ['Credential', topic.credential || 'that of each cluster’s channel'], ['Gateway', topic.gateway],
      ]),
      table(`Brokers of ${topic.filter}`, columns, topic.members, 'Its clusters have no broker yet.'),
      h('p', { class: 'actions' },
        button('Change', () => edit(topic.filter), { role: 'admin', label: `Change ${topic.filter}` }),
        button('Unshare', () => unshare(topic.filter), { role: 'admin', label: `Unshare ${topic.filter}` })))
  }

  /** @param {string | null} filter of the topic to change */
  function edit(filter) {
    const old = topics.find(t => t.filter === filter)
    ask({
      title: old ? `Change ${old.filter}` : 'Share a topic', action: old ? 'Save' : 'Share',
      text: old?.state === 'stopped' ? 'Saving starts the sharing again.' : 'The gateway first tries the login at each broker.',
      fields: [
        ...old ? [] : [{ name: 'filter', label: 'Topic filter', at: 'path.filter', required: true, placeholder: 'groups/#' }],
        { name: 'clusters', label: 'Clusters', value: old?.clusters.join(', '), required: Boolean(old), placeholder: '*', hint: 'Names with commas, or * for all' },
        { name: 'credential', label: 'Credential', value: old?.credential, placeholder: 'file:/run/secrets/share', hint: 'Empty: that of each cluster’s channel' },
      ],
      request: (/** @type {Values} */ v) => {
        // An empty field of a new topic is left out, so that a filter which is shared already keeps its settings.
        const clusters = v.clusters?.split(/[\s,]+/).filter(Boolean)
        const body = { clusters: clusters?.length ? clusters : undefined, credential: v.credential || (old ? '' : undefined) }
        return { method: 'PUT', path: url`/v1/shared-topics/${filter ?? v.filter}`, body }
      },
      async submit(/** @type {Values} */ v, /** @type {{clusters: string[], brokers: number}} */ result) {
        notice(`${filter ?? v.filter} is shared by ${result.clusters.join(', ') || 'no cluster yet'} (${count(result.brokers, 'broker')})`)
        await load()
      },
    })
  }

  /** @param {string} filter */
  function unshare(filter) {
    ask({
      title: `Unshare ${filter}`, action: 'Unshare', kind: 'danger',
      text: 'Its messages then stay at the broker where they are published. Copies of retained messages stay too.',
      request: () => ({ method: 'DELETE', path: url`/v1/shared-topics/${filter}` }),
      async submit() {
        notice(`${filter} is no longer shared`)
        await load()
      },
    })
  }

  await page.every(3, load)
}

/** @param {Member} m */
function showProblems(m) {
  const lines = [m.problem, m.warning].flatMap(text => text ? [h('p', sentence(text))] : [])
  if (m.loss) lines.push(h('p', 'Last loss: ', sentence(m.loss), ' ', m.loss_time && time(m.loss_time)))
  return lines.length ? lines : '–'
}
