// Devices: search by a part of the key, while typing.
import { h, replace } from '../dom.js'
import { can, get, user } from '../api.js'
import { labelField } from '../controls.js'
import { count, nodeName, number } from '../format.js'
import { longTable } from '../list.js'
import { watchPresence } from '../presence.js'
import { deviceLink, head, partial, problem, status } from '../ui.js'
import { cause } from '../words.js'
import { Selection } from './selection.js'

const pageSize = 500, mostRows = 100_000

export async function open(page) {
  const clusters = user.clusters?.map(name => ({ name })) || (await page.get('/v1/clusters')).items
  const query = page.query
  const search = h('input', { type: 'search', id: 'search', value: query.q || '', placeholder: 'Part of the device key', autocomplete: 'off', spellcheck: 'false', autocapitalize: 'none', oninput: typed })
  const cluster = h('select', { id: 'cluster', onchange: start }, h('option', { value: '' }, 'all clusters'), clusters.map(c => h('option', { value: c.name }, c.name)))
  cluster.value = query.cluster || ''
  const blocked = h('input', { type: 'checkbox', id: 'blocked', checked: query.blocked === 'true', onchange: start })
  const connected = h('input', { type: 'checkbox', id: 'connected', checked: query.connected === 'true', onchange: start })
  const order = h('select', { id: 'order', onchange: start }, h('option', { value: '' }, 'key, ascending'),
    h('option', { value: 'desc', selected: query.order === 'desc' }, 'key, descending'))
  const found = h('div', { class: 'muted', role: 'status' }), seen = h('div')
  const showPresence = watchPresence(page)
  const list = longTable({ label: 'Devices', more, columns: [
    { name: 'Device', width: 'minmax(12rem, 2fr)', kind: 'ticked', cell: d => [can('operate-devices') && selection.makeCheckbox(d.key), deviceLink(d.key)] },
    { name: 'Connection', width: '9rem', kind: 'whole', cell: d => showPresence(d.key) },
    { name: 'Cluster', cell: d => d.cluster || h('span', { class: 'muted' }, 'none') },
    { name: 'Node', cell: d => nodeName(d.pin || d.binding) || h('span', { class: 'muted' }, 'not chosen yet') },
    { name: 'State', width: '9rem', cell: d => d.blocked ? status('bad', 'blocked') : d.pin ? status('off', 'pinned') : null },
  ] })
  const selection = new Selection({ list: list.element, listKeys: () => list.rows.map(d => d.key), clusters: clusters.map(c => c.name), changed: reload })
  page.signal.addEventListener('abort', list.end)
  page.element.append(head('Devices'), h('div', { class: 'filters', role: 'search' },
    h('div', { class: 'field grow' }, h('label', { for: 'search' }, 'Search'), search), h('div', { class: 'field' }, h('label', { for: 'cluster' }, 'Cluster'), cluster),
    labelField('Order', order), h('div', { class: 'field check' }, connected, h('label', { for: 'connected' }, 'only connected')),
    h('div', { class: 'field check' }, blocked, h('label', { for: 'blocked' }, 'only blocked'))), seen, found, list.element, selection.element)

  let asked = 0, cursor = '', busy = false, timer = 0, filters = {}, missing = [], request = new AbortController()
  function typed() {
    clearTimeout(timer)
    timer = setTimeout(start, 150)
  }

  function start() {
    page.setQuery({ q: search.value.trim(), cluster: cluster.value, blocked: blocked.checked && 'true', connected: connected.checked && 'true', order: order.value })
    filters = { contains: search.value.trim(), cluster: cluster.value, blocked: blocked.checked, connected: connected.checked, order: order.value || 'asc' }
    selection.select([]) // no action may reach a device that the new filters hide
    return reload()
  }

  async function reload() {
    const mine = ++asked
    cursor = ''
    busy = false
    await Promise.all([load(mine, true), look(mine)])
  }

  // load gets one page. Each makes the gateway read all records, so a new search ends the request of the old one.
  async function load(mine, first = false) {
    busy = true
    if (first) replace(found, 'Searching…')
    request.abort()
    request = new AbortController()
    try {
      const got = await get('/v1/devices', { ...filters, limit: pageSize, cursor }, { signal: AbortSignal.any([request.signal, page.signal]) })
      if (mine !== asked) return
      if (first) list.set(got.items)
      else list.add(got.items)
      cursor = got.next_cursor || ''
      missing = [...new Set([...first ? [] : missing, ...got.missing || []])]
      say(got.total)
    } catch (error) {
      if (mine === asked && error.name !== 'AbortError') replace(found, problem(error))
    }
    if (mine === asked) busy = false
  }

  function more() {
    if (cursor && !busy && list.length < mostRows) load(asked)
  }

  function say(total) {
    const loaded = cursor && `, ${number(list.length)} loaded` + (list.length >= mostRows ? '. Search for a longer part of the key to see others' : '')
    list.element.hidden = list.length === 0
    replace(found, total === 0 ? 'No record matches.' : count(total, 'device') + loaded, partial({ partial: missing.length > 0, missing }))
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
