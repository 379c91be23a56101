// Parts that all pages use, so that they look and behave alike.
import { h, s } from './dom.js'
import { base, can } from './api.js'
import { deviceName } from './format.js'

export const root = base + '/console'

// at is the address of a view: at`/devices/${key}`.
export function at(parts, ...values) {
  return root + parts.reduce((all, part, i) => all + encodeURIComponent(values[i - 1]) + part)
}

const shapes = {
  ok: () => s('circle', { cx: 8, cy: 8, r: 5 }),
  busy: () => s('path', { d: 'M8 3a5 5 0 0 1 0 10zM8 3a5 5 0 0 0 0 10', class: 'half' }),
  warn: () => s('path', { d: 'M8 2.5 14 13H2z' }),
  bad: () => s('path', { d: 'M5.5 2h5L14 5.5v5L10.5 14h-5L2 10.5v-5zM5.5 5.5l5 5m0-5-5 5', class: 'stop' }),
  off: () => s('circle', { cx: 8, cy: 8, r: 4.5, class: 'ring' }),
}

// status says a state by shape, colour and word. kind: ok, busy, warn, bad or off.
export function status(kind, text) {
  return h('span', { class: 'status ' + kind }, s('svg', { viewBox: '0 0 16 16', 'aria-hidden': 'true' }, shapes[kind]()), h('span', text))
}

// button is left out if the user's role does not reach: null is no child. kind: primary, danger or nothing.
/**
 * @param {string} text
 * @param {Function} onclick
 * @param {{role?: string, kind?: string, label?: string}} [options]
 */
export function button(text, onclick, { role = 'read', kind = '', label } = {}) {
  return can(role) ? h('button', { type: 'button', class: kind, onclick, 'aria-label': label }, text) : null
}

// head begins a page. note stands below the title; actions are buttons.
/**
 * @param {string | Node} title
 * @param {{note?: unknown, actions?: unknown[]}} [options]
 */
export function head(title, { note, actions = [] } = {}) {
  return h('header', { class: 'page-head' },
    h('div', h('h1', { tabindex: -1 }, title), note ? h('p', { class: 'muted' }, note) : null),
    h('div', { class: 'actions' }, actions))
}

// section is a part of a page below its own heading.
export function section(title, ...content) {
  return h('section', h('h2', title), content)
}

// facts lists names and values; a pair without a value is left out.
export function facts(pairs) {
  return h('dl', { class: 'facts' }, pairs.filter(([, value]) => value !== null && value !== undefined && value !== '')
    .map(([name, value]) => h('div', h('dt', name), h('dd', value))))
}

// figure shows one number in large type.
export function figure(name, value, unit, more) {
  return h('div', { class: 'figure' }, h('div', { class: 'muted' }, name), h('div', { class: 'value' }, value, unit ? h('span', { class: 'unit' }, ' ' + unit) : null),
    more ? h('div', { class: 'muted' }, more) : null)
}

export function deviceLink(key, text = deviceName(key)) {
  return h('a', { href: at`/devices/${key}`, title: text, class: 'key' }, text)
}

// table shows a few rows; for many there is list.js. columns: {name, cell(row), kind}; kind number aligns right. On a narrow screen each row is a card.
export function table(label, columns, rows, empty = 'There are none.') {
  if (rows.length === 0) return h('p', { class: 'muted empty' }, empty)
  return h('table', { 'aria-label': label },
    h('thead', h('tr', columns.map(c => h('th', { scope: 'col', class: c.kind }, c.name)))),
    h('tbody', tableRows(columns, rows)))
}

// tableRows makes the body of a table.
export function tableRows(columns, rows) {
  return rows.map(row => h('tr', columns.map(c => h('td', { class: c.kind, 'data-name': c.name }, h('div', c.cell(row))))))
}

// problem shows why something failed.
export function problem(error, kind = 'bad') {
  return h('div', { class: 'problem ' + kind, role: 'alert' }, status(kind, sentence(error.message)), (error.errors || []).map(e => h('p', /^(body|path|query|header)$/.test(e.location) ? sentence(e.message) : `${e.location.replace(/^(body|path|query|header)\./, '')}: ${e.message}`)))
}

// sentence makes one of an error's text.
export function sentence(text) {
  const t = String(text)
  return t.charAt(0).toUpperCase() + t.slice(1) + (/[.!?]$/.test(t) ? '' : '.')
}

// gatewayNames has the names by id of the gateways that were there at sign-in.
export const gatewayNames = {}

// partial warns that gateways did not answer. coverage is part of the answers that ask all gateways; names has their names by id.
export function partial(coverage, names = gatewayNames) {
  if (!coverage?.partial) return null
  const missing = (coverage.missing || []).map(id => names[id] || id).join(', ')
  return h('p', { class: 'partial' }, status('warn', `No answer from ${missing || 'some gateways'}. What only ${coverage.missing?.length === 1 ? 'it knows' : 'they know'} is missing here.`))
}

const notices = h('div', { class: 'notices', role: 'status' })
document.body.append(notices)

// notice says for a moment that something was done. kind is that of status.
export function notice(text, kind = 'ok') {
  const box = h('div', { class: 'notice' }, status(kind, text))
  notices.append(box)
  setTimeout(() => box.remove(), 7000)
}
