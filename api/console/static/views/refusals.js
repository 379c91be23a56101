// Refusals: which devices cannot connect, and why.
import { h, replace } from '../dom.js'
import { chart } from '../chart.js'
import { count, time } from '../format.js'
import { longTable } from '../list.js'
import { follow } from '../live.js'
import { deviceLink, head, partial } from '../ui.js'
import { cause, reasonColor, remedy, resultName } from '../words.js'

const spans = [['15m', '15 minutes'], ['1h', 'hour'], ['24h', '24 hours']]

export async function open(page) {
  const query = page.query
  const since = h('select', { id: 'since', onchange: change }, spans.map(([value, text]) => h('option', { value }, 'last ' + text)))
  since.value = spans.some(([v]) => v === query.since) ? query.since : '1h'
  let reason = query.reason || ''
  const over = chart({ label: 'Refused devices, by reason', kind: 'bars', unit: 'times' })
  const reasons = h('div', { class: 'reasons', role: 'group', 'aria-label': 'Reasons' }), note = h('div')
  const list = longTable({ label: 'Refused devices', columns: [
    { name: 'Device', width: 'minmax(10rem, 1.5fr)', cell: c => c.key || c.client_id ? deviceLink(c.key || c.client_id) : h('span', { class: 'muted' }, 'sent no name') },
    { name: 'Last', width: '8.5rem', cell: c => time(c.last) },
    { name: 'Times', width: '5rem', kind: 'number', cell: c => count(c.count, 'time') },
    { name: 'Why', width: '3fr', cell: c => h('span', { title: cause(c) }, reason ? null : [h('b', resultName(c.reason)), ': '], cause(c)) },
    { name: 'From', kind: 'wide', cell: c => c.remote },
  ] })
  page.signal.addEventListener('abort', list.end)
  page.element.append(head('Refusals', { note: 'Devices that wanted to connect and could not.', actions: [h('label', { for: 'since', class: 'hidden' }, 'Time'), since] }), over.element, reasons, note, list.element)

  function change() {
    page.setQuery({ since: since.value === '1h' ? '' : since.value, reason })
    load()
  }

  let before = ''
  async function load() {
    const filter = { event: 'refused', since: since.value }
    const [groups, found, series] = await Promise.all([
      page.get('/v1/connections:count', filter), page.get('/v1/connections', { ...filter, reason, limit: 1000 }), page.get('/v1/series', { series: 'connects', since: since.value }),
    ])
    over.update({ start: Date.parse(series.start), step: series.step_seconds, series: series.items
      .filter(s => !['accepted', 'probe', 'shutting_down'].includes(s.label) && s.values.some(v => v > 0)).map(s => ({ name: resultName(s.label), values: s.values, color: reasonColor(s.label) })) })
    const choice = (value, text, n) => h('button', { type: 'button', 'aria-pressed': String(reason === value), onclick: () => { reason = value; change() } }, text, n === null ? null : h('span', { class: 'number' }, n))
    replace(reasons, choice('', 'All reasons', null), groups.groups.map(g => choice(g.value, resultName(g.value), `${count(g.devices, 'device')}, ${count(g.count, 'time')}`)))
    replace(note, partial(found), reason && remedy(reason) ? h('p', remedy(reason)) : null,
      found.items.length === 0 ? h('p', { class: 'muted empty' }, 'No device was refused in this time.') : found.more ? h('p', { class: 'muted' }, 'The newest 1000; choose a reason to see others.') : null)
    const now = JSON.stringify(found.items)
    if (now !== before) list.set(found.items)
    before = now
    list.element.hidden = found.items.length === 0
  }

  follow({ type: 'refused' }, page.soon(load, 2000))
  await page.every(15, load)
}
