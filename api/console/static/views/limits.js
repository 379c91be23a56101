// Limits for one device: their fields in the forms of clusters and rules, and the devices that exceed them.
import { h, replace } from '../dom.js'
import { bytes, count, deviceName, span, time } from '../format.js'
import { deviceLink, partial, problem, section, table } from '../ui.js'

/**
 * @typedef {Record<string, string | number>} Limits
 * @typedef {{key: string, client_id: string, cluster?: string, limit: string, action: string, count: number,
 *   seconds: number, addresses: string[], last: string}} Offender
 */

const numbers = [
  ['connects_per_minute', 'Connects of one device a minute', 'connects/min'],
  ['messages_per_second', 'Messages of one device a second', 'messages/s'],
  ['bytes_per_second', 'Bytes of one device a second', 'bytes/s'],
  ['burst_seconds', 'Seconds of these limits to spend at once', 's of burst'],
]
const modes = [{ value: 'slow', label: 'slow it down' }, { value: 'report', label: 'only report it' }, { value: 'off', label: 'do nothing' }]

/**
 * Returns the fields for a form.
 * @param {Limits | undefined} limits the stored ones
 * @param {boolean} inherits empty fields come from the cluster
 */
export function listLimitFields(limits, inherits) {
  const fields = numbers.map(([name, label]) => ({
    name, label, type: 'number', at: `body.device_limits.${name}`, value: limits?.[name],
    placeholder: inherits ? 'as in the cluster' : name === 'burst_seconds' ? '120' : 'no limit',
  }))
  return [...fields, { name: 'mode', label: 'If a device exceeds them', type: 'select', at: 'body.device_limits.mode',
    value: limits?.mode || '', options: [{ value: '', label: inherits ? 'as in the cluster' : 'default: slow it down' }, ...modes] }]
}

/** @param {Limits} values of a form with these fields */
export function readLimits(values) {
  const given = [...numbers.map(([name]) => name), 'mode'].filter(name => values[name])
  return given.length ? Object.fromEntries(given.map(name => [name, values[name]])) : undefined
}

/** @param {Limits} limits */
export function describeLimits(limits = {}) {
  const rates = numbers.map(([name, , unit]) => limits[name] && `${limits[name]} ${unit}`)
  return [...rates, limits.mode && `mode ${limits.mode}`].filter(Boolean).join(', ')
}

/**
 * The title and the unit of each kind of offence.
 * @type {Record<string, string[]>}
 */
const offences = {
  loop: ['Reconnect loop', 'connect'], connects: ['Too many connects', 'connect'], messages: ['Too many messages', 'message'],
  bytes: ['Too many bytes'], client_id: ['Two devices with this client ID', 'takeover'],
}

/** @type {{name: string, kind?: string, cell: (o: Offender) => unknown}[]} */
const columns = [
  { name: 'Device', kind: 'name', cell: o => o.key ? deviceLink(o.key) : h('span', { class: 'key' }, deviceName(o.client_id)) },
  { name: 'Problem', cell: o => offences[o.limit]?.[0] || o.limit },
  { name: 'Action', cell: o => `${o.limit === 'bytes' ? bytes(o.count) : count(o.count, offences[o.limit]?.[1] || 'time')} ${o.action}` },
  { name: 'For', cell: o => span(o.seconds) },
  { name: 'From', cell: o => o.addresses.join(', ') },
  { name: 'Last', kind: 'wide', cell: o => time(o.last) },
]

/**
 * Returns an element that lists the worst devices while there are any.
 * @param {import('../controls.js').Page} page
 */
export function watchOffenders(page) {
  const element = h('div'), title = 'Devices above their limits'
  page.every(10, async () => {
    const list = await page.get('/v1/devices:offenders', { limit: 10 }).catch((/** @type {Error} */ error) => error)
    if (list instanceof Error) return replace(element, problem(list))
    const more = list.total - list.items.length
    replace(element, list.total || list.partial ? section(title, partial(list), table(title, columns, list.items),
      more ? h('p', { class: 'muted' }, `turnout device offenders lists ${more} more.`) : null) : null)
  })
  return element
}
