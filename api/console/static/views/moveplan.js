// The moves that bring clusters to their weights. The gateway looks at every device record for it, so this does not poll.
import { h, replace } from '../dom.js'
import { call } from '../api.js'
import { count, number } from '../format.js'
import { scanSeconds } from '../review.js'
import { at, head, section, sentence, status, table } from '../ui.js'

/**
 * @typedef {{spec: {from: string, to: string, percent: number}, devices: number}} Move
 * @typedef {Record<string, string | number>} Target
 */

/**
 * Opens the page.
 * @param {import('../controls.js').Page} page
 */
export async function open(page) {
  const content = h('div', { class: 'page' }, h('p', status('busy', 'The gateway counts the devices.')))
  page.element.append(head('Plan by weights', { note: 'Only devices that the policy placed can move.', actions: [] }), content)
  try {
    replace(content, showPlan(await call('GET', '/v1/moves:plan', { signal: page.signal, seconds: scanSeconds })))
  } catch (error) {
    const { message, errors } = /** @type {Error & {errors?: Error[]}} */ (error)
    replace(content, h('p', status('warn', sentence(errors?.[0]?.message || message))))
  }
}

/**
 * Shows a plan. Only its first move can be started, because the shares of the others depend on it.
 * @param {{clusters: Target[], moves: Move[], warnings?: string[]}} plan
 */
function showPlan({ clusters, moves, warnings = [] }) {
  const figures = ['Weight', 'Capacity', 'Devices', 'Movable', 'Target']
    .map(name => ({ name, kind: 'number', cell: (/** @type {Target} */ c) => number(c[name.toLowerCase()]) }))
  const linkToForm = (/** @type {Move} */ { spec }) =>
    h('a', { href: at`/moves/new?from=${spec.from}&to=${spec.to}&percent=${spec.percent}&placed_only=1` }, 'Prepare this move')
  return [
    table('Clusters', [{ name: 'Cluster', cell: (/** @type {Target} */ c) => c.name }, ...figures], clusters),
    section('Proposed moves', table('Proposed moves', [
      { name: 'Move', cell: (/** @type {Move} */ m) => `${m.spec.from} → ${m.spec.to}` },
      { name: 'Devices', kind: 'number', cell: (/** @type {Move} */ m) => count(m.devices, 'device') },
      { name: 'When', cell: (/** @type {Move} */ m) => m === moves[0] ? linkToForm(m) : 'after the move above' },
    ], moves, 'Each cluster is near its target.'), warnings.map(text => h('p', status('warn', sentence(text))))),
  ]
}
