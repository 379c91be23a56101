// Single sign-on: sends the browser to the provider, and turns its answer into a session.
import { base, call, signIn } from './api.js'
import { root } from './ui.js'

const attemptKey = 'turnout-sign-on' + base
const returnPath = root + '/signed-on'

/** Reports whether the gateway offers single sign-on. One of an older release does not know the path. */
export const offersSignOn = () => call('GET', '/sign-on').then(answer => answer.enabled, () => false)

/** Leaves for the provider. The ticket stays in this tab, so no other browser can finish the sign-on. */
export async function startSignOn() {
  const { url, ticket } = await call('POST', '/sign-on/start', { body: { redirect_url: location.origin + returnPath } })
  sessionStorage.setItem(attemptKey, JSON.stringify({ ticket, address: location.pathname + location.search }))
  location.assign(url)
}

/** Signs in if the provider has just sent the browser back, and restores the address that the person wanted. */
export async function finishSignOn() {
  if (location.pathname !== returnPath) return
  const { code, state, error } = Object.fromEntries(new URLSearchParams(location.search))
  const attempt = JSON.parse(sessionStorage.getItem(attemptKey) || 'null')
  sessionStorage.removeItem(attemptKey)
  history.replaceState(null, '', attempt?.address || root)
  if (!attempt) throw new Error('this sign-on did not begin in this tab; try again')
  if (error) throw new Error('the provider refused the sign-on: ' + error.slice(0, 60))
  const { token } = await call('POST', '/sign-on/finish', { body: { ticket: attempt.ticket, state, code } })
  await signIn(token)
}
