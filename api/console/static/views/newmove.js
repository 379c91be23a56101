// A new move begins with its plan: what it would do, and how long it would take.
import { h, replace } from '../dom.js'
import { count, number, span, time, words } from '../format.js'
import { form } from '../form.js'
import { go } from '../main.js'
import { dryRun, isUnanswered, outcomeOf, showUnknown } from '../review.js'
import { at, facts, head, notice, partial, section, status } from '../ui.js'
import { forceField } from './moves.js'

const reasons = { pinned: 'pinned to a node', rule: 'a rule leads them elsewhere', moving: 'another move has them', unknown: 'without a record', elsewhere: 'in another cluster', at_target: 'there already',
  not_placed: 'assigned, blocked or placed by a rule' }

export async function open(page) {
  const { items: clusters } = await page.get('/v1/clusters')
  const names = clusters.map(c => c.name), query = page.query, from = names.includes(query.from) ? query.from : names[0]
  const plan = h('div', { class: 'page', 'aria-live': 'polite' })
  const move = v => v.kind === 'move'
  const box = form({
    action: 'Show the plan', row: true, submit: look,
    fields: [
      { name: 'kind', label: 'Devices', type: 'select', options: [{ value: 'move', label: 'move to another cluster' }, { value: 'rebalance', label: 'spread over its nodes' }], value: query.kind === 'rebalance' ? 'rebalance' : 'move', whole: true },
      { name: 'from', label: 'From', type: 'select', options: names, value: from },
      { name: 'to', label: 'To', type: 'select', options: names, value: names.find(n => n === query.to) || names.find(n => n !== from) || from, when: move },
      { name: 'pattern', label: 'Only devices like', placeholder: 'pump-*', hint: 'Empty: all. * stands for any text' },
      { name: 'percent', label: 'Only this share, in percent', type: 'number', hint: 'Empty: all', value: query.percent },
      { name: 'rate', label: 'Devices a second', type: 'number', value: 100 },
      { name: 'close', label: 'Their connections', type: 'select', options: [{ value: 'disconnect', label: 'end; no will is published' }, { value: 'close', label: 'end; the broker publishes the wills' }, { value: 'next_connect', label: 'stay until the devices connect again by themselves' }] },
      { name: 'first', label: 'First wave, in percent', type: 'number', at: 'body.waves', hint: 'Empty: all at once' },
      { name: 'wait', label: 'Then wait, in minutes', type: 'number', at: 'body.waves.wait_seconds', value: 10, when: v => v.first !== '' },
      { name: 'window', label: 'Time of day, in UTC', placeholder: '22:00-05:00', hint: 'Empty: at any time' },
      { name: 'placed_only', label: 'Only devices that the policy placed', type: 'checkbox', value: !!query.placed_only, when: move, whole: true },
      forceField,
    ],
  })
  let planning = new AbortController()
  box.addEventListener('input', () => { // the plan was for other values
    planning.abort()
    replace(plan)
  })
  page.signal.addEventListener('abort', () => planning.abort())
  page.element.append(head(query.kind === 'rebalance' ? 'Rebalance' : 'New move', { note: h('a', { href: at`/moves` }, 'All moves') }), h('div', { class: 'columns' }, box, plan))

  const spec = v => ({
    kind: v.kind, from: v.from, to: move(v) ? v.to : v.from, pattern: v.pattern || undefined, percent: v.percent || undefined, rate: v.rate || undefined, close: v.close,
    placed_only: v.placed_only || undefined,
    waves: v.first ? [{ percent: v.first, wait_seconds: typeof v.wait === 'number' ? v.wait * 60 : v.wait || 0 }] : undefined, window: v.window || undefined, force: v.force || undefined,
  })

  async function look(v) {
    if (v.percent === 0 || v.first === 0) { // the API would take that for all devices
      return replace(plan, h('p', status('bad', 'A share must be above 0 %.')))
    }
    const request = { method: 'POST', path: '/v1/moves', body: spec(v) }
    planning = new AbortController()
    replace(plan, h('p', status('busy', 'The gateway checks what this move would do.')))
    try {
      showPlan(request, (await dryRun(request, planning.signal)).plan)
    } catch (error) {
      if (error.name === 'AbortError') return
      if (isUnanswered(error)) return replace(plan, showUnknown(error.message))
      replace(plan)
      throw error
    }
  }

  function showPlan(request, p) {
    const { body } = request
    const start = form({
      action: p.devices ? `Move ${count(p.devices, 'device')}` : 'Switch the hash ring', request: () => request, outcome: outcomeOf(p),
      examine: async (again, signal) => outcomeOf((await dryRun(again, signal)).plan),
      submit(_, { move: m }) {
        notice('The move has started')
        go(at`/moves/${m.id}`)
      },
    })
    // The warnings repeat the findings, for clients that know no assessments.
    const warnings = (p.warnings || []).filter(w => !p.assessment?.findings.some(f => w.startsWith(f.message)))
    replace(plan, section('The plan', facts([
      ['Devices', number(p.devices)], ['Connected', `${number(p.connected)} of them`], ['Begins', p.begins ? [time(p.begins), ', when its window opens'] : null], ['Takes about', p.devices ? span(p.seconds) + (body.waves || body.window ? ' and the waits' : '') : null],
      ['Nodes up', `${number(p.nodes_up)} in ${body.to}`], ['Room', p.room === undefined ? null : count(p.room, 'record')],
      ...Object.entries(p.left_out || {}).map(([why, n]) => ['Stay', `${count(n, 'device')}: ${reasons[why] || words(why)}`]),
    ]), warnings.map(w => h('p', status('warn', w))), partial(p),
    p.devices && p.refusal ? h('p', status('bad', `The move cannot start: ${p.refusal}.`)) :
    p.devices || p.new_ring ? start : h('p', status('off', 'There is nothing to move.'), body.pattern && !body.pattern.startsWith('/') ? ' In the pattern, only * stands for other text. A regular expression needs slashes: /^pump-[0-4]/' : null)))
    plan.scrollIntoView({ block: 'nearest' })
  }
}
