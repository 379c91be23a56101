// The rebalance of the gateways: its section on the page of the gateways, and its settings.
import { h, replace } from '../dom.js'
import { call } from '../api.js'
import { count, number, span, time } from '../format.js'
import { ask } from '../form.js'
import { button, facts, notice, section, sentence, status, table } from '../ui.js'

/**
 * @typedef {{name: string, sessions: number, share: number, excess: number}} Share
 * @typedef {{auto: boolean, across_zones: boolean, max_keep_alive_seconds: number, warm_up_seconds: number,
 *   max_returns_percent: number, exclude: string[]}} Settings
 */

/** @type {Record<string, string>} */
const kinds = { running: 'busy', done: 'ok', stopped: 'bad', cancelled: 'off' }

/**
 * Returns the section that starts, shows and stops a rebalance, and the function that fills it.
 * @param {import('../controls.js').Page} page
 */
export function watchBalance(page) {
  const content = h('div')

  /** Shows the shares and the latest rebalance. */
  async function load() {
    const balance = await page.get('/v1/rebalance'), last = balance.rebalance, running = last?.state === 'running'
    replace(content, facts([
      ['Above the shares', balance.partial ? 'not known' : count(balance.excess, 'connection')],
      ['Zones', balance.zones_uneven ? 'differ; a rebalance stays within each zone, unless the settings allow more' : null],
      ['Has to wait', balance.waiting],
      ['Rebalance', last && status(kinds[last.state], `${last.state}, ${count(last.closed, 'connection')} closed`)],
      ['Started', last && [time(last.started), last.automatic ? ', automatically' : '']],
      ['Reason', last?.reason && sentence(last.reason)],
    ]), running ? button('Stop', stop, { role: 'operate', label: 'Stop the rebalance' }) : null,
    !running && balance.excess ? button('Rebalance', () => start(balance), { role: 'operate', label: 'Rebalance the gateways' }) : null)
  }

  /**
   * Shows the plan, and starts it on request.
   * @param {{gateways: Share[], excess: number, seconds: number}} balance
   */
  function start(balance) {
    ask({
      title: 'Rebalance the gateways', action: 'Rebalance',
      text: [`About ${count(balance.excess, 'device')} will reconnect once, in ${span(balance.seconds)} or more.`, table('Shares', [
        { name: 'Gateway', cell: (/** @type {Share} */ g) => g.name },
        { name: 'Connections', kind: 'number', cell: (/** @type {Share} */ g) => number(g.sessions) },
        { name: 'Share', kind: 'number', cell: (/** @type {Share} */ g) => number(g.share) },
      ], balance.gateways)],
      submit: () => call('POST', '/v1/rebalance').then(load),
    })
  }

  /** Stops the rebalance on request. */
  function stop() {
    ask({
      title: 'Stop the rebalance', text: 'Devices stay at the gateways where they are now.', action: 'Stop',
      submit: () => call('POST', '/v1/rebalance/stop').then(load),
    })
  }

  return { element: section('Balance', content), load }
}

/**
 * Shows the settings of rebalances, with a button that changes them.
 * @param {{rebalance: Settings, version: number}} settings
 * @param {() => Promise<void>} reload
 */
export function showRebalanceSettings({ rebalance: old, version }, reload) {
  const fields = [
    { name: 'auto', label: 'Start automatically', type: 'checkbox', value: old.auto },
    { name: 'across_zones', label: 'The load balancer crosses zones', type: 'checkbox', value: old.across_zones },
    { name: 'max_keep_alive_seconds', label: 'Spare a keep alive above, in seconds', type: 'number', value: old.max_keep_alive_seconds },
    { name: 'warm_up_seconds', label: 'Slow start of the load balancer, in seconds', type: 'number', value: old.warm_up_seconds },
    { name: 'max_returns_percent', label: 'Stop if more devices come back, in percent', type: 'number', value: old.max_returns_percent },
    { name: 'exclude', label: 'Gateways to leave out', value: old.exclude.join(', '), hint: 'Names, separated by commas' },
  ].map(field => ({ ...field, at: 'body.rebalance.' + field.name, required: field.type === 'number' }))
  const change = () => ask({
    title: 'Rebalancing gateways', action: 'Change', fields,
    request: (/** @type {{exclude: string}} */ v) => ({
      method: 'PATCH', path: '/v1/settings', version,
      body: { rebalance: { ...v, exclude: v.exclude.split(',').map(name => name.trim()).filter(Boolean) } },
    }),
    submit: () => {
      notice('The settings are changed')
      return reload()
    },
  })
  return [facts([
    ['Starts', old.auto ? 'whenever the gateways are uneven' : 'on request'], ['Zones', old.across_zones ? 'together' : 'each by itself'],
    ['Spares', `devices with a keep alive above ${span(old.max_keep_alive_seconds)}`], ['Without', old.exclude.join(', ') || null],
  ]), button('Change', change, { role: 'admin', label: 'Change the rebalancing' })]
}
