// The HTTP API of the gateway, the same that the command line uses.

// Problem is an error answer of the gateway, or no answer at all: then status is 0.
export class Problem extends Error {
  constructor(status, body) {
    super(body.detail || 'the gateway could not answer')
    this.status = body.code === 'unauthorized' ? 401 : status
    this.code = body.code || ''
    this.errors = body.errors || [] // {location, message}
    this.body = body
  }
}

// base is the path under which a reverse proxy publishes the gateway, '' without one.
export const base = new URL('../../..', import.meta.url).pathname.slice(0, -1)

const tokenKey = 'turnout-token' + base // one host may publish several fleets
const ranks = { read: 1, operate: 2, admin: 3 }

// user is who is signed in. A gateway without tokens lets everybody do everything.
// role is the highest one in any cluster, and fleetRole the one without a limit. Without that, clusters lists all that the user sees.
export const user = { name: '', role: '', fleetRole: '', limits: /** @type {Record<string, string[]> | null} */ (null),
  clusters: /** @type {string[] | null} */ (null) }

// can reports whether the user has at least this role: read, operate or admin. Pages leave out what the user cannot do.
// For read, operate-devices and admin-devices, it is enough to have the role in some clusters.
export const can = role => ranks[role === 'read' || role.endsWith('-devices') ? user.role : user.fleetRole] >= ranks[role.replace('-devices', '')]

// signIn takes a token, or with null the one of this tab. It is kept until the tab is closed, and is sent in a header only.
export async function signIn(token) {
  if (token !== null) sessionStorage.setItem(tokenKey, token)
  const found = await get('/v1/token')
  user.name = found.name || ''
  user.role = found.role
  user.limits = found.limits || null
  user.fleetRole = found.limits ? found.limits.fleet_role || '' : found.role
  user.clusters = user.fleetRole ? null : found.limits.read
}

export function signOut() {
  sessionStorage.removeItem(tokenKey)
  user.name = user.role = user.fleetRole = ''
}

// url builds a path from a template, each value as one segment: url`/v1/devices/${key}/route`.
export function url(parts, ...values) {
  return parts.reduce((all, part, i) => all + segment(values[i - 1]) + part)
}

function segment(value) {
  const text = String(value)
  if (text === '.' || text === '..') {
    throw new Problem(0, { detail: `browsers cannot ask for the name "${text}"; use the command line: turnout device get ${text}` })
  }
  return encodeURIComponent(text)
}

export const get = (path, query, options) => call('GET', path, { ...options, query })

// call sends a request and returns the decoded answer. options: query, body (sent as JSON), text with type (sent as it is), version (for If-Match), create (there must be none), signal,
// seconds (how long to wait for the answer).
export async function call(method, path, options = {}) {
  const answer = await send(method, path, options)
  const text = await answer.text().catch(lost)
  return text ? JSON.parse(text) : null
}

// send returns the open answer of a request that succeeded.
/**
 * @param {string} method
 * @param {string} path
 * @param {{query?: object, body?: unknown, text?: BodyInit, type?: string, version?: number, create?: boolean,
 *   signal?: AbortSignal, seconds?: number, headers?: object}} [options]
 */
export async function send(method, path, { query, body, text, type, version, create, signal, seconds, headers } = {}) {
  if (seconds) signal = AbortSignal.any([signal, AbortSignal.timeout(seconds * 1000)].filter(Boolean))
  const q = new URLSearchParams()
  for (const [name, value] of Object.entries(query || {})) {
    if (value !== undefined && value !== null && value !== '' && value !== false) q.set(name, value)
  }
  const head = new Headers(headers)
  // Authorization and the status 401 may belong to a reverse proxy. With this header the gateway uses neither.
  head.set('Turnout-Token', sessionStorage.getItem(tokenKey) || 'none')
  if (version) head.set('If-Match', `"${version}"`)
  head.set('Turnout-Revision', '4') // client.Revision: a field that a form leaves out is cleared
  if (create) head.set('If-None-Match', '*')
  if (body !== undefined) head.set('Content-Type', 'application/json')
  if (type) head.set('Content-Type', type)
  const init = { method, headers: head, body: body === undefined ? text : JSON.stringify(body), signal,
    credentials: 'same-origin', redirect: 'manual', cache: 'no-store' }
  const answer = await fetch(location.origin + base + path + (q.size ? '?' + q : ''), init).catch(lost)
  if (answer.ok) return answer
  const fromGateway = answer.headers.get('Content-Type') === 'application/problem+json'
  if (answer.type === 'opaqueredirect' || answer.status === 401 && !fromGateway) {
    throw new Problem(0, { detail: 'a proxy in front of the gateway asks for its login; load the page again' })
  }
  const problem = new Problem(answer.status, await answer.json().catch(() => ({ detail: `something between you and the gateway answered ${answer.status}` })))
  if (problem.status === 401 && user.role) dispatchEvent(new Event('signed-out')) // the token was revoked
  throw problem
}

/** @returns {never} */
function lost(error) {
  if (error.name === 'AbortError') throw error
  if (error.name === 'TimeoutError') throw new Problem(0, { detail: 'the gateway did not answer in time', code: 'timeout' })
  throw new Problem(0, { detail: 'the gateway does not answer', code: 'lost' })
}
