// The trace of one device or application: its MQTT packets, live.
import { can, Problem, send, url } from '../api.js'
import { h, replace } from '../dom.js'
import { bytes, count } from '../format.js'
import { button, problem, section, status, table, tableRows } from '../ui.js'

/**
 * @typedef {object} Line A TraceLine of the admin API.
 * @property {string} time
 * @property {string} kind
 * @property {string} [text]
 * @property {number} [count]
 * @property {string} [gateway]
 * @property {string} [remote]
 * @property {string} [direction]
 * @property {string} [type]
 * @property {number} [size]
 * @property {{name: string, value: string}[]} [fields]
 * @property {string} [payload]
 */

const maxRows = 200
const duration = 600_000
const silence = 40_000 // a gateway sends something every 15 s
const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit', fractionalSecondDigits: 3 })

/** @type {{name: string, kind?: string, cell: (line: Line) => unknown}[]} */
const columns = [
  { name: 'Time', cell: l => clock.format(new Date(l.time)) },
  { name: 'Connection', cell: l => [l.gateway, l.remote].filter(Boolean).join(' ') },
  { name: 'Packet', cell: showKind },
  { name: 'Size', kind: 'number', cell: l => l.size ? bytes(l.size) : '' },
  { name: 'Details', kind: 'text', cell: l => h('span', { class: 'key' }, describeLine(l)) },
]

/**
 * Returns the section "Trace". A trace starts with a click, and ends when the page is left.
 * @param {{signal: AbortSignal}} page
 * @param {string} key A device key, or the client identifier of an application.
 * @returns {HTMLElement}
 */
export function showTrace(page, key) {
  if (!can('operate-devices')) return section('Trace', h('p', { class: 'muted' }, 'A trace needs the role operate.'))
  const actions = h('div', { class: 'actions' }), state = h('div'), list = h('div', { class: 'packets' })

  /** Shows the buttons that start a trace. */
  function offerStart() {
    replace(actions, button('Start trace', () => runTrace(false), { role: 'operate-devices' }),
      button('Trace with payloads', () => runTrace(true), { role: 'admin-devices' }))
  }

  /** @param {boolean} payloads */
  async function runTrace(payloads) {
    const stop = new AbortController(), signal = stop.signal
    page.signal.addEventListener('abort', () => stop.abort(), { signal })
    let packets = 0, dropped = 0, gaps = 0
    const describeTotals = () => [
      count(packets, 'packet'), dropped && `${count(dropped, 'line')} dropped`, gaps && count(gaps, 'gap'),
    ].filter(Boolean).join(', ')
    replace(actions, button('Stop trace', () => stop.abort(), { role: 'operate-devices' }))
    replace(state, status('busy', 'Starting'))
    list.replaceChildren()
    try {
      await followTrace(key, payloads, signal, lines => {
        for (const l of lines) {
          packets += Number(l.kind === 'packet')
          gaps += Number(l.kind === 'gap')
          dropped += l.count || 0
        }
        addRows(list, lines)
        replace(state, status(dropped || gaps ? 'warn' : 'ok', `Tracing: ${describeTotals()}`))
      })
      replace(state, status('off', `Stopped: ${describeTotals()}`))
    } catch (error) {
      replace(state, problem(error))
    }
    offerStart()
  }

  offerStart()
  const help = `MQTT packets from the client (in) and to it (out), for 10 minutes. The newest ${maxRows} lines are kept, `
    + 'newest first. Passwords never appear.'
  return section('Trace', h('div', { class: 'trace' }, h('p', { class: 'muted' }, help), actions, state, list))
}

/**
 * Puts new lines on top. The other rows stay, so that selected text stays selected.
 * @param {HTMLElement} list
 * @param {Line[]} lines
 */
function addRows(list, lines) {
  const newest = lines.slice(-maxRows).reverse(), body = list.querySelector('tbody')
  if (!body) {
    list.append(table('Trace', columns, newest))
    return
  }
  body.prepend(...tableRows(columns, newest))
  while (body.rows.length > maxRows) body.deleteRow(-1)
}

/**
 * Passes lines to take until the time is up or signal aborts. It connects again if the stream breaks off.
 * @param {string} key
 * @param {boolean} payloads
 * @param {AbortSignal} signal
 * @param {(lines: Line[]) => void} take
 */
async function followTrace(key, payloads, signal, take) {
  const until = Date.now() + duration
  for (let left = duration; left > 0 && !signal.aborted; left = until - Date.now()) {
    try {
      const answer = await send('GET', url`/v1/devices/${key}/trace`, { query: { payloads, duration: `${left}ms` }, signal })
      if (await readLines(answer, take).catch(() => signal.aborted)) return
      const text = 'the connection to the gateway broke; packets are not shown until the trace has started again'
      take([{ time: new Date().toISOString(), kind: 'gap', text }])
    } catch (error) {
      if (signal.aborted) return
      if (left === duration || error instanceof Problem && error.status >= 400 && error.status < 500) throw error
    }
    await new Promise(done => { setTimeout(done, 1000) })
  }
}

/**
 * Reads one stream, and reports whether it came to its last line.
 * @param {Response} answer
 * @param {(lines: Line[]) => void} take
 */
async function readLines(answer, take) {
  if (!answer.body) return false
  const reader = answer.body.getReader(), decoder = new TextDecoder()
  for (let rest = ''; ;) {
    const timer = setTimeout(() => reader.cancel(), silence)
    const { done, value } = await reader.read().finally(() => clearTimeout(timer))
    if (done) return false
    const parts = (rest + decoder.decode(value, { stream: true })).split('\n')
    rest = parts.pop() || ''
    const lines = parts.filter(Boolean).map(part => JSON.parse(part))
    if (lines.length > 0) take(lines)
    if (lines.some(l => l.kind === 'end')) return true
  }
}

/** @param {Line} l */
function showKind(l) {
  if (l.kind === 'packet') return `${l.direction} ${l.type}`
  return l.kind === 'gap' || l.kind === 'dropped' ? status('warn', l.kind) : h('span', { class: 'muted' }, l.kind)
}

/** @param {Line} l */
function describeLine(l) {
  if (l.kind !== 'packet') return l.count ? count(l.count, 'line') : escapeControls(l.text || '')
  const parts = (l.fields || []).map(f => `${f.name}=${quoteValue(f.value)}`)
  if (l.payload) parts.push(describePayload(l.payload))
  if (l.text) parts.push(`(${l.text})`)
  return parts.join(' ')
}

/** @param {string} base64 */
function describePayload(base64) {
  const data = Uint8Array.from(atob(base64), c => c.charCodeAt(0))
  try {
    return 'payload=' + quoteValue(new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(data))
  } catch {
    return 'payload_hex=' + Array.from(data, b => b.toString(16).padStart(2, '0')).join('')
  }
}

/** @param {string} text Quoted if it could pass for another field. */
function quoteValue(text) {
  return /^$|[\s"=\p{C}]/u.test(text) ? escapeControls(JSON.stringify(text)) : text
}

/** @param {string} text May have characters that are invisible or change the direction of writing. */
function escapeControls(text) {
  return text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, c => '\\u' + (c.codePointAt(0) || 0).toString(16).padStart(4, '0'))
}
