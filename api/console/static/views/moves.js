// Moves: many devices get another home, little by little.
import { h, replace } from '../dom.js'
import { count, number, time } from '../format.js'
import { follow } from '../live.js'
import { go } from '../main.js'
import { at, button, head, status, table } from '../ui.js'

export async function open(page) {
  const list = h('div')
  page.element.append(head('Moves', { note: 'Give many devices another home, at a rate that the brokers can take.', actions: [
    button('Plan by weights', () => go(at`/moves/plan`), { role: 'operate' }), button('New move', () => go(at`/moves/new`), { role: 'operate', kind: 'primary' })] }), list)
  async function load() {
    const { items } = await page.get('/v1/moves')
    replace(list, table('Moves', [
      { name: 'Move', cell: m => h('a', { href: at`/moves/${m.id}` }, title(m)) },
      { name: 'State', cell: m => status(...moveState(m)) },
      { name: 'Progress', cell: m => bar(m) },
      { name: 'Started', cell: m => time(m.started) },
      { name: 'By', cell: m => m.by || '–' },
    ], items, 'No devices were moved yet.'))
  }
  follow({ type: 'change' }, page.soon(load))
  await page.every(3, load)
}

// forceField is --force of a move. No finding blocks a move, so it is a value of the form, and the dry run shows what it costs.
export const forceField = {
  name: 'force', type: 'checkbox', label: 'Do not wait for applications (force)', at: ['body.force', 'query.force'], whole: true,
  hint: 'An application misses the messages of moved devices until it has subscribed at their new broker',
}

// title says what a move does: west → east, pump-*.
export function title(m) {
  const what = m.kind === 'rebalance' ? `Rebalance ${m.from}` : `${m.from || 'listed devices'} → ${m.to}`
  return [what, m.from_node && `from ${m.from_node}`, m.prefix && `${m.prefix}…`, m.pattern, m.placed_only && 'placed by the policy', m.percent && `${m.percent} %`].filter(Boolean).join(', ')
}

const states = { waiting: 'busy', running: 'busy', paused: 'warn', stopped: 'bad', cancelled: 'off', done: 'ok', reverting: 'busy', reverted: 'off' }

export function moveState(m) {
  const p = m.progress, absent = p.missing + (p.pending || 0) + (p.diverted || 0)
  if (absent && ['done', 'reverted'].includes(m.state)) return ['warn', `${m.state}, ${number(absent)} not arrived`]
  return [states[m.state] || 'off', m.state === 'stopped' ? 'stopped itself' : m.state]
}

// bar shows how far a move is, with the number of devices.
export function bar(m) {
  const p = m.progress, reverting = m.reverting || m.state === 'reverting' || m.state === 'reverted'
  const done = reverting ? p.reverted || 0 : p.moved + p.skipped, all = reverting ? p.moved + (p.unconfirmed || 0) : p.total
  return h('div', { class: 'bar' }, h('progress', { max: Math.max(1, all), value: done, 'aria-label': 'Progress' }), h('span', `${count(done, 'device')} of ${number(all)}`))
}
