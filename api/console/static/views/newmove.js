// A new move begins with its plan: what it would do, and how long it would take.
import { h, replace } from '../dom.js'
import { call } from '../api.js'
import { count, number, span, time, words } from '../format.js'
import { form } from '../form.js'
import { go } from '../main.js'
import { at, facts, head, notice, partial, problem, section, status } from '../ui.js'

const reasons = { pinned: 'pinned to a node', rule: 'a rule leads them elsewhere', moving: 'another move has them', unknown: 'without a record', elsewhere: 'in another cluster', at_target: 'there already' }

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
      { name: 'to', label: 'To', type: 'select', options: names, value: names.find(n => n !== from) || from, when: move },
      { name: 'pattern', label: 'Only devices like', placeholder: 'pump-*', hint: 'Empty: all. * stands for any text' },
      { name: 'percent', label: 'Only this share, in percent', type: 'number', hint: 'Empty: all' },
      { name: 'rate', label: 'Devices a second', type: 'number', value: 100 },
      { name: 'close', label: 'Their sessions', type: 'select', options: [{ value: 'disconnect', label: 'end; no will is published' }, { value: 'close', label: 'end; the broker publishes the wills' }, { value: 'next_connect', label: 'stay until the devices connect again by themselves' }] },
      { name: 'first', label: 'First part, in percent', type: 'number', at: 'body.waves', hint: 'Empty: all at once' },
      { name: 'wait', label: 'Then wait, in minutes', type: 'number', at: 'body.waves.wait_seconds', value: 10, when: v => v.first !== '' },
      { name: 'window', label: 'Time of day, in UTC', placeholder: '22:00-05:00', hint: 'Empty: at any time' },
    ],
  })
  box.addEventListener('input', () => replace(plan))
  page.element.append(head(query.kind === 'rebalance' ? 'Rebalance' : 'New move', { note: h('a', { href: at`/moves` }, 'All moves') }), h('div', { class: 'columns' }, box, plan))

  const spec = v => ({
    kind: v.kind, from: v.from, to: move(v) ? v.to : v.from, pattern: v.pattern || undefined, percent: v.percent || undefined, rate: v.rate || undefined, close: v.close,
    waves: v.first ? [{ percent: v.first, wait_seconds: typeof v.wait === 'number' ? v.wait * 60 : v.wait || 0 }] : undefined, window: v.window || undefined,
  })

  async function look(v) {
    const body = spec(v), { plan: p } = await call('POST', '/v1/moves', { query: { dry_run: true }, body, signal: page.signal })
    const start = h('button', { type: 'button', class: 'primary', onclick: async () => {
      start.disabled = true
      try {
        const { move: m } = await call('POST', '/v1/moves', { body })
        notice('The move has started')
        go(at`/moves/${m.id}`)
      } catch (error) {
        replace(plan, problem(error))
      }
    } }, !p.devices ? 'Switch the hash ring' : `Move ${count(p.devices, 'device')}`)
    replace(plan, section('The plan', facts([
      ['Devices', number(p.devices)], ['Connected', `${number(p.connected)} of them`], ['Begins', p.begins ? [time(p.begins), ', when its window opens'] : null], ['Takes about', p.devices ? span(p.seconds) + (body.waves || body.window ? ' and the waits' : '') : null],
      ['Nodes up', `${number(p.nodes_up)} in ${body.to}`], ['Room', p.room === undefined ? null : count(p.room, 'record')],
      ...Object.entries(p.left_out || {}).map(([why, n]) => ['Stay', `${count(n, 'device')}: ${reasons[why] || words(why)}`]),
    ]), (p.warnings || []).map(w => h('p', status('warn', w))), partial(p),
    p.devices && p.refusal ? h('p', status('bad', `The move cannot start: ${p.refusal}.`)) :
    p.devices || p.new_ring ? h('div', { class: 'actions' }, start) : h('p', status('off', 'There is nothing to move.'), body.pattern && !body.pattern.startsWith('/') ? ' In the pattern, only * stands for other text. A regular expression needs slashes: /^pump-[0-4]/' : null)))
    plan.scrollIntoView({ block: 'nearest' })
  }
}
