// Clusters of brokers: do they work, and how many devices has each? A new one is added by its URL.
import { h, replace } from '../dom.js'
import { browseTable } from '../browse.js'
import { clusterColumns, loadClusters } from '../clusterstate.js'
import { number } from '../format.js'
import { follow } from '../live.js'
import { go } from '../main.js'
import { at, button, head, notice, partial, status } from '../ui.js'
import { askCluster } from './clusterform.js'

/** @type {typeof clusterColumns} */
const columns = [
  ...clusterColumns,
  { name: 'Recorded', kind: 'number', sortKey: c => c.devices, cell: c => number(c.devices) },
  { name: 'Problem', kind: 'text',
    cell: c => c.problems.length > 0 && status(c.severity > 1 ? 'bad' : 'warn', c.problems.join('; ')) },
]

/** @param {import('../controls.js').Page} page */
export async function open(page) {
  const coverage = h('div')
  const list = browseTable(page, {
    label: 'Clusters', columns, order: 'Problems first', hint: 'Cluster, node, address or problem',
    empty: 'There is no cluster yet, so devices have nowhere to go. Add the first one.',
    searchText: c => [c.name, ...c.problems, ...c.members.flatMap(n => [n.name, n.address])],
  })
  page.element.append(head('Clusters', { note: 'Groups of brokers that serve the same devices.',
    actions: [button('Add cluster', addCluster, { role: 'admin', kind: 'primary' })] }), coverage, list.element)

  /** Shows the current clusters. */
  async function load() {
    const { clusters, counts } = await loadClusters(page)
    list.update(clusters)
    replace(coverage, partial(counts))
  }

  follow({ type: 'node,change' }, page.soon(load))
  await page.every(10, load)
}

/** Asks for a new cluster, and opens its page. */
function addCluster() {
  askCluster(null, [], (/** @type {string} */ name) => {
    notice(`${name} is added`)
    go(at`/clusters/${name}`)
  })
}
