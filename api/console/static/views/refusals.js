// Refusals: which devices cannot connect, and why.
import { h, replace } from '../dom.js'
import { browseTable } from '../browse.js'
import { chart } from '../chart.js'
import { selectTimeRange } from '../controls.js'
import { count, number, time } from '../format.js'
import { follow } from '../live.js'
import { deviceLink, head, partial } from '../ui.js'
import { cause, reasonColor, remedy, resultName } from '../words.js'

export async function open(page) {
  const range = selectTimeRange(page)
  let reason = page.query.reason || ''
  const over = chart({ label: 'Refused devices, by reason', kind: 'bars', unit: 'times' })
  const reasons = h('div', { class: 'reasons', role: 'group', 'aria-label': 'Reasons' }), note = h('div')
  const list = browseTable(page, {
    label: 'Refused devices', order: 'Newest first', hint: 'Device, address or cause', empty: 'No device was refused in this time.',
    searchText: c => [c.key, c.client_id, c.remote, resultName(c.reason), cause(c)],
    columns: [
      { name: 'Device', kind: 'name', sortKey: c => c.key || c.client_id || '',
        cell: c => c.key || c.client_id ? deviceLink(c.key || c.client_id) : h('span', { class: 'muted' }, 'sent no name') },
      { name: 'Last', sortKey: c => Date.parse(c.last), cell: c => time(c.last) },
      { name: 'Times', kind: 'number', sortKey: c => c.count, cell: c => number(c.count) },
      { name: 'Why', kind: 'text', cell: c => reason ? cause(c) : showReasonAndCause(c) },
      { name: 'From', kind: 'wide', sortKey: c => c.remote || '', cell: c => c.remote },
    ],
  })
  page.element.append(head('Refusals', { note: 'Devices and applications that wanted to connect and could not.', actions: [range.element] }),
    over.element, reasons, note, list.element)

  function change() {
    page.setQuery({ ...page.query, reason, page: '' })
    load()
  }

  async function load() {
    const since = range.value, asked = reason, filter = { event: 'refused', since }
    const [groups, found, series] = await Promise.all([
      page.get('/v1/connections:count', filter), page.get('/v1/connections', { ...filter, reason, limit: 1000 }), page.get('/v1/series', { series: 'connects', since }),
    ])
    if (since !== range.value || asked !== reason) return
    over.update({ start: Date.parse(series.start), step: series.step_seconds, series: series.items
      .filter(s => !['accepted', 'probe', 'shutting_down'].includes(s.label) && s.values.some(v => v > 0)).map(s => ({ name: resultName(s.label), values: s.values, color: reasonColor(s.label) })) })
    const choice = (value, text, n) => h('button', { type: 'button', 'aria-pressed': String(reason === value), onclick: () => { reason = value; change() } }, text, n === null ? null : h('span', { class: 'number' }, n))
    replace(reasons, choice('', 'All reasons', null), groups.groups.map(g => choice(g.value, resultName(g.value), `${count(g.devices, 'device')}, ${count(g.count, 'time')}`)))
    replace(note, partial(found), reason && remedy(reason) ? h('p', remedy(reason)) : null,
      found.more ? h('p', { class: 'muted' }, 'The newest 1000; choose a reason to see others.') : null)
    list.update(found.items)
  }

  follow({ type: 'refused' }, page.soon(load, 2000))
  await page.every(15, load)
}

// showReasonAndCause leaves out the start of a cause that only repeats the reason.
function showReasonAndCause(connection) {
  const name = resultName(connection.reason)
  return [h('b', name), ': ', cause(connection).replace(`the ${name}: `, '')]
}
