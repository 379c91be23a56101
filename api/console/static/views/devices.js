// Devices: search by a part of the key, while typing.
import { h, replace } from '../dom.js'
import { count, nodeName } from '../format.js'
import { longTable } from '../list.js'
import { watchPresence } from '../presence.js'
import { deviceLink, head, problem, status } from '../ui.js'
import { cause } from '../words.js'

const pageSize = 500, mostRows = 100_000

export async function open(page) {
  const { items: clusters } = await page.get('/v1/clusters')
  const query = page.query
  const search = h('input', { type: 'search', id: 'search', value: query.q || '', placeholder: 'Part of the device key', autocomplete: 'off', spellcheck: 'false', autocapitalize: 'none', oninput: typed })
  const cluster = h('select', { id: 'cluster', onchange: start }, h('option', { value: '' }, 'all clusters'), clusters.map(c => h('option', { value: c.name }, c.name)))
  cluster.value = query.cluster || ''
  const blocked = h('input', { type: 'checkbox', id: 'blocked', checked: query.blocked === 'true', onchange: start })
  const found = h('p', { class: 'muted', role: 'status' }), seen = h('div')
  const showPresence = watchPresence(page)
  const list = longTable({ label: 'Devices', more, columns: [
    { name: 'Device', width: 'minmax(12rem, 2fr)', cell: d => deviceLink(d.key) },
    { name: 'Connection', width: '9rem', kind: 'whole', cell: d => showPresence(d.key) },
    { name: 'Cluster', cell: d => d.cluster || h('span', { class: 'muted' }, 'none') },
    { name: 'Node', cell: d => nodeName(d.pin || d.binding) || h('span', { class: 'muted' }, 'not chosen yet') },
    { name: 'State', width: '9rem', cell: d => d.blocked ? status('bad', 'blocked') : d.pin ? status('off', 'pinned') : null },
  ] })
  page.signal.addEventListener('abort', list.end)
  page.element.append(head('Devices'), h('div', { class: 'filters', role: 'search' },
    h('div', { class: 'field grow' }, h('label', { for: 'search' }, 'Search'), search), h('div', { class: 'field' }, h('label', { for: 'cluster' }, 'Cluster'), cluster),
    h('div', { class: 'field check' }, blocked, h('label', { for: 'blocked' }, 'only blocked'))), seen, found, list.element)

  let asked = 0, cursor = '', busy = false, timer = 0
  function typed() {
    clearTimeout(timer)
    timer = setTimeout(start, 150)
  }

  async function start() {
    page.setQuery({ q: search.value.trim(), cluster: cluster.value, blocked: blocked.checked && 'true' })
    const mine = ++asked
    cursor = ''
    busy = false
    await Promise.all([load(mine, true), look(mine)])
  }

  // load gets one page. A page may be empty and still have a next one, because each looks at a part of the table.
  async function load(mine, first = false) {
    busy = true
    try {
      do {
        const got = await page.get('/v1/devices', { contains: search.value.trim(), cluster: cluster.value, blocked: blocked.checked, limit: pageSize, cursor })
        if (mine !== asked) return
        if (first && !got.next_cursor) got.items.sort((a, b) => a.key.localeCompare(b.key, 'en', { numeric: true })) // the gateway has an order of its own
        if (first) list.set(got.items)
        else list.add(got.items)
        first = false
        cursor = got.next_cursor || ''
        say(got.items.length === 0 && cursor !== '')
      } while (cursor && list.length < 40)
    } catch (error) {
      if (mine === asked && error.name !== 'AbortError') replace(found, problem(error))
    }
    if (mine === asked) busy = false
  }

  function more() {
    if (cursor && !busy && list.length < mostRows) load(asked)
  }

  function say(searching) {
    const full = list.length >= mostRows
    list.element.hidden = list.length === 0
    replace(found, searching ? 'Searching…' : list.length === 0 ? 'No record matches.' : count(list.length, 'device') + (full ? '. There are more: search for a longer part of the key' : cursor ? ' and more' : ''))
  }

  // look finds a device without a record, for example one that was refused, by its exact name.
  async function look(mine) {
    const name = search.value.trim()
    const got = name ? await page.get('/v1/connections', { device: name, limit: 1 }).catch(() => null) : null
    if (mine !== asked) return
    const last = got?.items[0]
    replace(seen, last ? h('p', { class: 'seen' }, status(last.event === 'refused' ? 'bad' : 'ok', last.event === 'refused' ? 'refused lately' : 'seen lately'), deviceLink(last.key || last.client_id), h('span', { class: 'muted' }, cause(last))) : null)
  }

  await start()
}
