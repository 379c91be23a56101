// Recording the clients of a running cluster at their present nodes: first a dry run, then the same for real.
import { call, url } from '../api.js'
import { h, replace } from '../dom.js'
import { ask } from '../form.js'
import { count, number } from '../format.js'
import { notice } from '../ui.js'

/**
 * @param {string} cluster
 * @param {() => Promise<void>} done
 */
export function askAdoption(cluster, done) {
  const report = h('div', { role: 'status' })
  ask({
    title: `Adopt the clients of ${cluster}`, action: 'Count',
    text: ['Records each client of the brokers at its present node, so that it stays there when it comes through ' +
      'the gateways. Nobody is disconnected. Counting changes nothing.', report],
    async submit() {
      const plan = await readAllPages(cluster, true, report)
      if (report.isConnected) confirmAdoption(cluster, plan, done)
    },
  })
}

/**
 * @typedef {{clients: number, recorded: number, unchanged: number, skipped: Map<string, number>,
 *   warnings: Set<string>}} Total
 */

/**
 * @param {string} cluster
 * @param {Total} plan
 * @param {() => Promise<void>} done
 */
function confirmAdoption(cluster, plan, done) {
  const report = h('div', { role: 'status' })
  ask({
    title: `Record ${count(plan.recorded, 'device')}`, action: 'Record',
    text: [`The brokers list ${count(plan.clients, 'client')}; ${number(plan.unchanged)} recorded already.`,
      'The count includes devices that have a record and only get their node.',
      ...[...plan.skipped].map(([why, clients]) => `${number(clients)} skipped: ${why}.`),
      ...[...plan.warnings].map((warning) => `Warning: ${warning}.`), report],
    async submit() {
      const total = await readAllPages(cluster, false, report)
      const drift = total.recorded === plan.recorded ? ''
        : `, not ${number(plan.recorded)}: clients or records have changed since the count`
      notice(`${count(total.recorded, 'device')} recorded` + (report.isConnected ? drift : ' before you cancelled'))
      await done()
    },
  })
}

/**
 * Stops early if the dialog is closed.
 * @param {string} cluster
 * @param {boolean} dryRun
 * @param {HTMLElement} report shows the progress
 * @returns {Promise<Total>}
 */
async function readAllPages(cluster, dryRun, report) {
  const total = { clients: 0, recorded: 0, unchanged: 0, skipped: new Map(), warnings: new Set() }
  let cursor = ''
  do {
    const page = await call('POST', url`/v1/clusters/${cluster}/adopt`, { body: { dry_run: dryRun, cursor } })
    total.clients += page.clients
    total.recorded += page.recorded
    total.unchanged += page.unchanged
    for (const { text, clients } of page.skipped) total.skipped.set(text, (total.skipped.get(text) || 0) + clients)
    for (const warning of page.warnings || []) total.warnings.add(warning)
    replace(report, `${count(total.clients, 'client')} read`)
    cursor = page.next_cursor
  } while (cursor && report.isConnected)
  return total
}
