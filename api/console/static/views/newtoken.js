// Creates a token in the browser, as "turnout token new" does. No gateway sees it before somebody signs in with it.
import { h, replace } from '../dom.js'
import { get } from '../api.js'
import { ask } from '../form.js'
import { button, section } from '../ui.js'

const fields = [
  { name: 'name', label: 'Name', required: true, hint: 'Of the person or program, for the audit log' },
  { name: 'role', label: 'Role', type: 'select', options: ['read', 'operate', 'admin'] },
  { name: 'clusters', label: 'Limit to clusters', required: true, hint: 'Names with commas, or * for everything' },
]

/** @param {Uint8Array} bytes */
const encodeHex = bytes => Array.from(bytes, b => b.toString(16).padStart(2, '0')).join('')

/** Returns the section "Tokens", or nothing if the user is no admin. */
export function showTokens() {
  const result = h('div', { 'aria-live': 'polite' })

  /** @param {Record<string, string>} v */
  async function submit(v) {
    if (!crypto.subtle) throw new Error('this needs HTTPS or localhost; use turnout token new')
    if (/[\p{C}\p{Zl}\p{Zp}]/u.test(v.name)) throw new Error('the name must be printable text')
    const limit = await encodeLimit(v.clusters.trim())
    const token = 'turnout_' + encodeHex(crypto.getRandomValues(new Uint8Array(32)))
    const sum = encodeHex(new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(token))))
    replace(result,
      h('p', 'Pass this token on. It cannot be shown again.'), h('pre', { class: 'reply' }, token),
      h('p', 'It works once this line is in ', h('code', 'api.tokens_file'), ' on every gateway.'),
      h('pre', { class: 'reply' }, `- {name: ${JSON.stringify(v.name)}, role: ${v.role}${limit}, sha256: "${sum}"}`))
  }

  const create = button('New token', () => ask({ title: 'New token', action: 'Create', fields, submit }), { role: 'admin' })
  return create && section('Tokens', h('p', 'Give a person or program access to the whole installation, or to the devices of some clusters.'), create, result)
}

/** @param {string} text names of clusters, or "*" */
async function encodeLimit(text) {
  if (text === '*') return ''
  /** @type {{items: {name: string}[]}} */
  const { items } = await get('/v1/clusters')
  const names = text.split(/[\s,]+/), unknown = names.find(name => !items.some(c => c.name === name))
  if (unknown !== undefined) throw new Error(`there is no cluster ${JSON.stringify(unknown)}`)
  return `, clusters: ${JSON.stringify(names)}`
}
