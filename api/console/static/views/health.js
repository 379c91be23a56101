// The verdict at the top of the overview, with the worst problems.
import { h, replace } from '../dom.js'
import { isBrokerAlarm } from '../clusterstate.js'
import { count, number } from '../format.js'
import { at, sentence, status } from '../ui.js'
import { troubleText } from '../words.js'

/** @typedef {import('../clusterstate.js').Problem & {caused_by?: number}} Problem */

const alwaysShown = 4

/** @type {Record<string, string>} */
const alarmPages = {
  move: at`/moves`, cluster_down: at`/clusters`, cluster_refusing: at`/refusals`,
  cluster_capacity: at`/clusters`, rebalance: at`/gateways`,
  application_refused: at`/applications`, application_dropped: at`/applications`,
  shared_topic_member: at`/topics`, shared_topic_loss: at`/topics`, shared_topic_stopped: at`/topics`,
  shared_topic_order: at`/topics`,
}

/** Makes the box. The less urgent problems are folded away, and stay unfolded during updates. */
export function makeHealthBox() {
  const worst = h('div'), summary = h('summary'), rest = h('div', { class: 'scroll' }), warning = h('div')
  const more = h('details', { hidden: true }, summary, rest)
  return {
    element: h('div', { class: 'health' }, worst, more, warning),
    /**
     * @param {{verdict: string, problems: Problem[]}} health
     * @param {{name: string}[]} clusters the worst first
     * @param {unknown} coverage a warning about gateways that did not answer
     */
    update({ verdict, problems }, clusters, coverage) {
      const ranks = new Map(clusters.map((c, i) => [c.name, i]))
      const findRank = (/** @type {Problem} */ p) => ranks.get(p.cluster || '') ?? -1 // alarms and gateways stay first
      const causes = problems.map(p => ({ ...p, consequences: /** @type {Problem[]} */ ([]) }))
      for (const p of problems) causes[p.caused_by ?? -1]?.consequences.push(p)
      const items = causes.filter(p => p.caused_by === undefined)
        .sort((a, b) => findRank(a) - findRank(b) || b.consequences.length - a.consequences.length).map(showProblem)
      const total = items.length
      const folded = items.length > alwaysShown + 1 ? items.splice(alwaysShown) : []
      replace(worst, verdict === 'healthy' ? status('ok', 'Everything is healthy') : [
        h('h2', `The installation is ${verdict}: ${count(total, 'thing needs', 'things need')} attention`),
        h('ul', items)])
      more.hidden = folded.length === 0
      replace(summary, `${number(folded.length)} more problems`)
      replace(rest, folded.length > 0 && h('ul', folded))
      replace(warning, coverage)
    },
  }
}

/** @param {Problem} p */
const describeProblem = p => p.kind === 'discovery' ? troubleText(p.text) : p.text

/** @param {Problem & {consequences: Problem[]}} p */
function showProblem(p) {
  const where = isBrokerAlarm(p) ? 'Brokers' : !p.cluster ? p.gateways?.join(', ') || 'This gateway'
    : h('a', { href: at`/clusters/${p.cluster}` }, p.node ? `${p.cluster}: ${p.node}` : p.cluster)
  const href = alarmPages[p.alarm || '']
  return h('li', status(p.alarm || p.consequences.some(c => c.alarm) ? 'bad' : 'warn', where), h('div',
    h('p', sentence(describeProblem(p))),
    p.consequences.slice(0, alwaysShown).map(c => h('p', '↳ ', sentence(describeProblem(c)))),
    p.consequences.length > alwaysShown &&
      h('p', h('a', { href: at`/alarms` }, count(p.consequences.length - alwaysShown, 'more consequence'))),
    p.remedy && h('p', { class: 'todo' }, href ? h('a', { href }, p.remedy) : p.remedy)))
}
