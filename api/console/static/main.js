// The frame around the pages: who is signed in, the menu, and which page an address means.
import { h, replace } from './dom.js'
import { base, get, signIn, signOut, user } from './api.js'
import { time } from './format.js'
import { form } from './form.js'
import { follow, onState, stop } from './live.js'
import { finishSignOn, offersSignOn, startSignOn } from './signon.js'
import { button, gatewayNames, head, problem, root, status } from './ui.js'

// pages has every view: its address below /console, its file in views/, and its name in the menu. A part of an address that begins with a colon is a parameter.
const pages = [
  { path: '/', file: 'overview', name: 'Overview' },
  { path: '/devices', file: 'devices', name: 'Devices' },
  { path: '/devices/:key', file: 'device' },
  { path: '/sessions', file: 'sessions', name: 'Connections' },
  { path: '/refusals', file: 'refusals', name: 'Refusals' },
  { path: '/clusters', file: 'clusters', name: 'Clusters' },
  { path: '/clusters/:cluster', file: 'cluster' },
  { path: '/clusters/:cluster/nodes/:node', file: 'node' },
  { path: '/applications', file: 'applications', name: 'Applications' },
  { path: '/applications/:application', file: 'application' },
  { path: '/topics', file: 'topics', name: 'Topics' },
  { path: '/moves', file: 'moves', name: 'Moves' },
  { path: '/moves/new', file: 'newmove' },
  { path: '/moves/plan', file: 'moveplan' },
  { path: '/moves/:move', file: 'move' },
  { path: '/rules', file: 'rules', name: 'Rules' },
  { path: '/gateways', file: 'gateways', name: 'Gateways' },
  { path: '/alarms', file: 'alarms', name: 'Alarms' },
  { path: '/changes', file: 'changes', name: 'Changes' },
  { path: '/import', file: 'import', name: 'Import' },
  { path: '/settings', file: 'settings', name: 'Settings' },
]

// mayOpen keeps a user who is limited to clusters on the pages of devices.
const mayOpen = p => !user.clusters || p.path.startsWith('/devices')

// describeAccess says what the user may do, and where.
function describeAccess() {
  const parts = user.fleetRole ? [{ read: 'read', operate: 'operate', admin: 'do everything' }[user.fleetRole]] : []
  const { read = [], operate = [] } = user.limits || {}
  const onlyRead = read.filter(name => !operate.includes(name))
  if (onlyRead.length) parts.push('read in ' + onlyRead.join(', '))
  if (operate.length) parts.push('operate in ' + operate.join(', '))
  return 'may ' + parts.join(user.fleetRole ? ' everything, and ' : ', and ')
}

const app = document.getElementById('app')
let page = null // the open page
let main, menu, connection

function frame() {
  main = h('main', { id: 'main' })
  connection = h('div', { class: 'connection', role: 'status' })
  menu = h('nav', { id: 'menu', 'aria-label': 'Pages' }, h('ul', pages.filter(p => p.name && mayOpen(p)).map(p => h('li', h('a', { href: root + (p.path === '/' ? '' : p.path) }, p.name)))),
    user.name ? h('div', { class: 'user' }, h('span', { title: user.name }, user.name), h('span', { class: 'muted' }, describeAccess()),
      button('Sign out', () => { signOut(); start() })) : null)
  const toggle = h('button', { type: 'button', class: 'menu', 'aria-controls': 'menu', 'aria-expanded': 'false', onclick: () => open(menu.classList.toggle('open')) }, 'Menu')
  const open = on => toggle.setAttribute('aria-expanded', on)
  menu.addEventListener('click', () => { menu.classList.remove('open'); open(false) })
  app.replaceChildren(h('a', { class: 'skip', href: '#main', onclick: e => { e.preventDefault(); main.querySelector('h1')?.focus() } }, 'Skip to the page'),
    h('header', { class: 'top' }, h('a', { href: root, class: 'brand' }, 'Turnout'), toggle), menu, h('div', { class: 'content' }, connection, main))
}

// show opens the page that the address means.
async function show() {
  const path = location.pathname.slice(root.length).replace(/\/+$/, '') || '/'
  if (path === '/' && user.clusters) {
    history.replaceState(null, '', root + '/devices')
    return show()
  }
  let found, parts
  for (const p of pages) {
    parts = match(p.path, path)
    if (parts) { found = p; break }
  }
  page?.leave()
  for (const dialog of document.querySelectorAll('dialog')) dialog.close() // a link in it may have led here
  const mine = page = newPage()
  for (const a of menu.querySelectorAll('a')) {
    const of = a.pathname.slice(root.length) || '/'
    if (of === '/' ? path === '/' : path === of || path.startsWith(of + '/')) a.setAttribute('aria-current', 'page')
    else a.removeAttribute('aria-current')
  }
  if (!found) {
    main.replaceChildren(head('There is no such page', { note: 'The menu has all pages.' }))
    return
  }
  if (!mayOpen(found)) {
    main.replaceChildren(head('You cannot open this page', { note: `Your access is limited to the devices of ${user.clusters.join(', ')}.` }))
    return
  }
  follow()
  try {
    const view = await import(`./views/${found.file}.js`)
    if (page !== mine) return
    mine.element.setAttribute('aria-busy', 'true')
    main.replaceChildren(mine.element)
    scrollTo(0, 0)
    await view.open(mine, parts)
    mine.element.removeAttribute('aria-busy')
  } catch (error) {
    if (page === mine && error.name !== 'AbortError' && error.status !== 401) main.replaceChildren(h('div', { class: 'page' }, head(found.name || Object.values(parts)[0] || 'Turnout'), problem(error), h('div', { class: 'actions' }, button('Try again', show))))
  }
  const title = main.querySelector('h1')
  if (page !== mine || !title) return
  document.title = title.textContent + ' · Turnout'
  if (moved && !main.contains(document.activeElement)) title.focus({ preventScroll: true })
}

let moved = false // by a link: the first page leaves the focus where the browser has it

function match(pattern, path) {
  const want = pattern.split('/'), have = path.split('/'), found = {}
  if (want.length !== have.length) return null
  try {
    return want.every((part, i) => part.startsWith(':') ? (found[part.slice(1)] = decodeURIComponent(have[i])) : part === have[i]) ? found : null
  } catch {
    return null // a broken escape
  }
}

// newPage is what a view gets. README.md explains it.
function newPage() {
  const end = new AbortController()
  const timers = []
  return {
    element: h('div', { class: 'page' }),
    signal: end.signal,
    get query() { return Object.fromEntries(new URLSearchParams(location.search)) },
    setQuery(values) {
      const q = new URLSearchParams(Object.entries(values).filter(([, v]) => v))
      history.replaceState(null, '', location.pathname + (q.size ? '?' + q : ''))
    },
    get: (path, query) => get(path, query, { signal: end.signal }),
    // every calls f now, then again after this many seconds, and when the connection is back.
    async every(seconds, f) {
      const again = async () => {
        if (document.hidden || end.signal.aborted) return
        await f().catch(() => {}) // the frame says that the connection is lost
      }
      timers.push(setInterval(again, seconds * 1000))
      end.signal.addEventListener('abort', () => removeEventListener('refresh', again))
      addEventListener('refresh', again)
      await f()
    },
    // soon returns a function for follow: it calls f once for events that come together, at most every pause milliseconds.
    soon(f, pause = 500) {
      let timer = 0
      return () => {
        timer ||= setTimeout(() => {
          timer = 0
          if (!end.signal.aborted) f().catch(() => {})
        }, pause)
      }
    },
    leave() {
      end.abort()
      for (const t of timers) clearInterval(t)
    },
  }
}

// go opens another view without loading the document again.
export function go(address) {
  history.pushState(null, '', address)
  moved = true
  show()
}

document.addEventListener('click', event => {
  const a = event.target.closest('a[href]')
  if (!a || a.origin !== location.origin || !a.pathname.startsWith(root) || a.getAttribute('href').startsWith('#') || event.defaultPrevented || event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey || a.target) return
  event.preventDefault()
  go(a.href)
})
addEventListener('popstate', () => { moved = true; show() })

// What the frame says about the connection.
let heard = null
onState((state, before, reason) => {
  if (!connection) return
  if (state === 'lost') {
    replace(connection, status('bad', 'Connection lost, reconnecting'), h('span', heard ? ['What you see is from ', time(heard), '. '] : null, elsewhere()), h('span', { class: 'muted' }, reason))
    return
  }
  heard = state === 'live' ? new Date() : heard
  replace(connection)
  if (state === 'live' && before === 'lost') dispatchEvent(new Event('refresh'))
})

// elsewhere links to the same view on the other gateways, which have a console of their own.
let others = []
const elsewhere = () => others.length ? ['Also on ', others.map((g, i) => [i ? ', ' : '', h('a', { href: `${location.protocol}//${g.api_address}${location.pathname.slice(base.length)}`, target: '_self' }, g.name)])] : null

async function learnOthers() {
  const list = await get('/v1/gateways')
  for (const g of list.items) gatewayNames[g.id] = g.name
  others = list.items.filter(g => !g.self && g.api_address).sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
}

async function signInPage(failure) {
  const outcome = h('div', failure ? problem(failure) : null)
  const onclick = () => startSignOn().catch(error => replace(outcome, problem(error)))
  const signOn = await offersSignOn() ? h('button', { type: 'button', class: 'primary', onclick }, 'Use single sign-on') : null
  const box = form({
    fields: [{ name: 'token', label: 'Token', type: 'password', required: true, hint: 'From turnout token new. It stays in this tab and is forgotten when you close it.' }],
    action: 'Sign in',
    submit: async ({ token }) => {
      await signIn(token.trim()).catch(e => {
        signOut()
        throw e.status === 401 ? { message: 'The token is not valid', errors: [{ location: 'body.token', message: 'this gateway does not know it' }] } : e
      })
      begin()
    },
  })
  app.replaceChildren(h('main', { class: 'sign-in' }, h('h1', 'Turnout'), signOn, signOn || failure ? outcome : null, box))
  box.querySelector('input').focus()
}

function begin() {
  frame()
  if (!user.clusters) learnOthers().catch(() => {})
  show()
}

// start signs in with the token of this tab, if there is one. failure says why single sign-on has just failed.
async function start(failure) {
  stop()
  page?.leave()
  try {
    await signIn(null)
  } catch (error) {
    if (error.status === 401) return signInPage(failure)
    app.replaceChildren(h('main', { class: 'sign-in' }, h('h1', 'Turnout'), problem(error), h('p', { class: 'muted' }, 'The console tries again every few seconds.')))
    setTimeout(start, 3000)
    return
  }
  begin()
}

addEventListener('signed-out', () => { signOut(); start() })
finishSignOn().then(start, start)
