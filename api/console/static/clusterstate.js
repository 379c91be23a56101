// The state of all broker clusters, from four requests however many clusters there are.
import { h } from './dom.js'
import { compareNames } from './browse.js'
import { count, number } from './format.js'
import { at, status } from './ui.js'
import { nodesInWords, onStandby, troubleText } from './words.js'

/**
 * @typedef {{cluster: string, name: string, address: string, failure?: {text: string}}} Node
 * @typedef {{kind: string, text: string, alarm?: string, cluster?: string, node?: string, gateways?: string[],
 *   remedy?: string}} Problem
 * @typedef {{name: string, devices: number, on_standby?: boolean, trouble?: string, members: Node[], sessions: number,
 *   alarms: string[], warnings: string[], problems: string[], severity: number}} Cluster
 *   severity is 2 if the cluster fails its devices, 1 for other problems and drains, otherwise 0
 */

/**
 * Returns the clusters, the worst first and then by name, with the fleet's health and the counts of sessions.
 * @param {import('./controls.js').Page} page
 */
export async function loadClusters(page) {
  const paths = ['/v1/clusters', '/v1/nodes', '/v1/health', '/v1/sessions:count']
  const [list, nodes, health, counts] = await Promise.all(paths.map(path => page.get(path)))
  /** @type {Map<string | undefined, Cluster>} */
  const byName = new Map()
  for (const c of list.items) byName.set(c.name, { ...c, members: [], sessions: 0, alarms: [], warnings: [] })
  for (const node of nodes.items) byName.get(node.cluster)?.members.push(node)
  for (const { cluster, sessions } of counts.nodes) {
    const c = byName.get(cluster)
    if (c) c.sessions += sessions
  }
  for (const p of /** @type {Problem[]} */ (health.problems)) {
    const node = byName.get(p.cluster)?.members.find(n => n.name === p.node)
    if (node) node.failure = p
    if (p.alarm === 'cluster_capacity') {
      for (const [, name, text] of p.text.matchAll(/(?:cluster|standby) (\S+) (has [^;]+)/g)) byName.get(name)?.warnings.push(text)
    }
    if (!isBrokerAlarm(p)) continue
    // One alarm covers several clusters, and only its text names them.
    for (const [, name, text] of p.text.matchAll(/the cluster (\S+) ([^;]+)/g)) byName.get(name)?.alarms.push(text)
  }
  const clusters = [...byName.values()]
  clusters.forEach(judgeCluster)
  return { clusters: clusters.sort((a, b) => b.severity - a.severity || compareNames(a.name, b.name)), health, counts }
}

/** @param {Problem} p */
export const isBrokerAlarm = p => ['cluster_down', 'cluster_refusing', 'sessions_lost'].includes(p.alarm || '')

/** @param {Cluster} c gets its problems and its severity */
function judgeCluster(c) {
  const [first, ...others] = c.members.filter(n => n.failure), [state] = nodesInWords(c.members)
  const more = others.length ? ` (and ${count(others.length, 'more node')})` : ''
  c.problems = [c.on_standby && onStandby(c), ...c.alarms, c.trouble && troubleText(c.trouble),
    first && `${first.name}: ${first.failure?.text}${more}`, ...c.warnings].filter(Boolean)
  c.severity = state === 'bad' || c.on_standby || c.alarms.length ? 2 : Number(state !== 'ok' || c.problems.length > 0)
}

/**
 * The columns that every table of clusters starts with.
 * @type {import('./browse.js').Column<Cluster>[]}
 */
export const clusterColumns = [
  { name: 'Cluster', kind: 'name', sortKey: c => c.name, cell: c => h('a', { href: at`/clusters/${c.name}` }, c.name) },
  { name: 'Nodes', kind: 'short', sortKey: c => c.members.length, cell: c => {
    const [kind, text] = nodesInWords(c.members)
    return status(kind, text)
  } },
  { name: 'Connected', kind: 'number', sortKey: c => c.sessions, cell: c => number(c.sessions) },
]
