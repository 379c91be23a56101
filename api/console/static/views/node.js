// One node of a cluster: empty it before maintenance, and see whether it is safe to stop.
import { h, replace } from '../dom.js'
import { url } from '../api.js'
import { count } from '../format.js'
import { act, ask } from '../form.js'
import { follow } from '../live.js'
import { watchStopCheck } from '../stopcheck.js'
import { at, button, facts, head, notice, partial, sentence, status } from '../ui.js'
import { nodeState } from '../words.js'

/**
 * @typedef {{name: string, address: string, state: string, draining: boolean, held?: string, stop_warning?: string}} Node
 * @typedef {{node: string, gateway: string, gateway_name?: string}} Failure
 */

const closing = [
  { value: 'disconnect', label: 'end now; the node publishes no wills' },
  { value: 'close', label: 'end now; the node publishes the wills' },
  { value: 'next_connect', label: 'stay until the devices connect again by themselves' },
]

/**
 * @param {import('../controls.js').Page} page
 * @param {{cluster: string, node: string}} parts
 */
export async function open(page, { cluster, node: name }) {
  const here = url`/v1/clusters/${cluster}`, stop = watchStopCheck(page, url`/v1/clusters/${cluster}/nodes/${name}`)
  const actions = h('div', { class: 'actions' }), details = h('div')
  page.element.append(head(name, { note: h('a', { href: at`/clusters/${cluster}` }, `Cluster ${cluster}`), actions: [actions] }),
    details, stop.element)

  /** Shows the current state of the node. */
  async function load() {
    const [list, failures, counts] = await Promise.all([
      page.get(here + '/nodes'), page.get(here + '/failures'), page.get('/v1/sessions:count')])
    const node = list.items.find((/** @type {Node} */ n) => n.name === name), connected = countSessions(counts, cluster, name)
    stop.element.hidden = !node
    replace(actions, node && drainButton(cluster, node, list.items, () => {
      stop.expedite()
      return load()
    }))
    if (!node) return replace(details, h('p', status('off', `Cluster ${cluster} has no such node.`)))
    replace(details, facts([
      ['State', showNodeState(node, failures.items)], ['Connected', count(connected, 'device')],
      ['Connections stay', node.held], ['Address', node.address || 'not known yet'],
    ]), partial(counts))
    stop.update([list.items.map((/** @type {Node} */ n) => [n.name, n.state, n.draining]), connected > 0, counts.partial])
  }

  const reload = page.soon(load)
  follow({ type: 'node,change' }, (/** @type {{change?: {id: number}}} */ event) => {
    stop.noteEvent(event)
    reload()
  })
  await page.every(5, load)
}

/**
 * @param {{nodes: {cluster: string, node: string, sessions: number}[]}} counts
 * @param {string} cluster
 * @param {string} node
 */
export function countSessions(counts, cluster, node) {
  return counts.nodes.find(n => n.cluster === cluster && n.node === node)?.sessions || 0
}

/** @param {Failure} failure */
export const gatewayOf = failure => failure.gateway_name || failure.gateway

/**
 * Returns kind and text of a node's state in short. The page of the cluster has the reason why gateways cannot use it.
 * @param {Node} node
 * @param {Failure[]} failures
 * @returns {string[]}
 */
export function describeState(node, failures) {
  const gateways = failures.filter(f => f.node === node.name).map(gatewayOf).sort()
  return gateways.length && !node.draining ? ['bad', `not usable for ${gateways.join(', ')}`] : nodeState({ ...node, failure: null })
}

/**
 * @param {Node} node
 * @param {Failure[]} failures
 */
export function showNodeState(node, failures) {
  const [kind, text] = describeState(node, failures)
  return status(kind, text)
}

/**
 * Returns the button that starts or ends the drain of a node.
 * @param {string} cluster
 * @param {Node} node
 * @param {Node[]} all the nodes of the cluster
 * @param {(draining: boolean) => unknown} done is called after the change
 */
export function drainButton(cluster, node, all, done) {
  const patch = (/** @type {object} */ body) => ({ method: 'PATCH', path: url`/v1/clusters/${cluster}/nodes/${node.name}`, body })
  const finish = () => {
    notice(node.draining ? `${node.name} gets devices again` : `${node.name} drains`)
    return done(!node.draining)
  }
  if (node.draining) {
    const title = `Use ${node.name} again`
    return button('Use again', () => act({ title, action: 'Use again', request: () => patch({ draining: false }), submit: finish }),
      { role: 'operate', label: title })
  }
  const alone = !all.some(n => n.name !== node.name && n.state === 'up' && !n.draining)
  return button('Drain', () => ask({
    title: `Drain ${node.name}`, action: 'Drain', kind: 'danger', early: true,
    text: ['It gets no new devices, and those that it has go to the other nodes.',
      alone ? h('p', status('warn', 'No other node is up. Its connections stay until there is one.')) : null,
      node.stop_warning ? h('p', status('warn', sentence(node.stop_warning))) : null],
    fields: [{ name: 'mode', label: 'Connections on it', type: 'select', options: closing, at: 'body.close.mode' },
      { name: 'per_second', label: 'Connections to end each second', type: 'number', at: 'body.close.per_second',
        when: (/** @type {{mode: string}} */ v) => v.mode !== 'next_connect',
        hint: 'Empty: as many as the settings of the gateways allow' }],
    request: v => patch({
      draining: true, close: v.mode === 'next_connect' ? undefined : { mode: v.mode, per_second: v.per_second || undefined },
    }),
    submit: finish,
  }), { role: 'operate', label: `Drain ${node.name}` })
}
