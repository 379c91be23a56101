// What happens in the fleet, as it happens. There is one stream for each tab, and none while nobody looks at it: browsers open only six connections to a
// gateway.
import { send, user } from './api.js'

const silence = 40_000 // a gateway sends something every 15 s
const firstWait = 1000, longestWait = 15_000, pollPause = 5000

let wanted = null // {query, take}
let current = null // AbortController of the stream
let position = '' // ID of the last event
let state = 'off'
const watchers = new Set()

// follow has take called with each event that query chooses, until the next follow. Without a query it is for the state of the connection alone.
export function follow(query = { type: 'gateway' }, take = () => {}) {
  wanted = { query, take }
  position = ''
  restart()
}

// onState tells f the state of the connection: live, lost or off. With lost comes the reason.
export function onState(f) {
  watchers.add(f)
}

function say(next, reason) {
  if (next === state && next !== 'lost') return
  const before = state
  state = next
  for (const f of watchers) f(next, before, reason)
}

export function stop() {
  wanted = null
  current?.abort()
  say('off')
}

function restart() {
  current?.abort()
  if (!wanted || document.hidden) return
  current = new AbortController()
  run(wanted, current.signal)
}

document.addEventListener('visibilitychange', restart)
addEventListener('online', restart)

async function run(mine, signal) {
  for (let wait = firstWait; !signal.aborted; wait = Math.min(2 * wait, longestWait)) {
    try {
      await (user.clusters ? poll : read)(mine, signal, () => { wait = firstWait; say('live') })
    } catch (error) {
      if (signal.aborted || error.status === 401) return
      say('lost', error.message)
    }
    await new Promise(done => {
      const timer = setTimeout(done, wait)
      signal.addEventListener('abort', () => { clearTimeout(timer); done() }, { once: true })
    })
  }
}

// poll stands in for the stream, which a user who is limited to clusters cannot read.
async function poll(_mine, signal, alive) {
  while (!signal.aborted) {
    await (await send('GET', '/v1/token', { signal, seconds: silence / 1000 })).text()
    alive()
    await new Promise(done => { setTimeout(done, pollPause) })
  }
}

// read reads one answer to its end. Its form is that of server-sent events; EventSource cannot send a token.
async function read(mine, signal, alive) {
  const end = new AbortController()
  const stop = () => end.abort()
  signal.addEventListener('abort', stop, { once: true })
  let timer = setTimeout(stop, silence)
  try {
    const answer = await send('GET', '/v1/events', { query: mine.query, signal: end.signal, headers: position ? { 'Last-Event-ID': position } : {} })
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader()
    let rest = ''
    for (;;) {
      const { done, value } = await reader.read()
      if (done) throw new Error('the gateway ended the stream')
      clearTimeout(timer)
      timer = setTimeout(stop, silence)
      alive()
      const parts = (rest + value).split('\n\n')
      rest = parts.pop()
      for (const part of parts) if (!signal.aborted) event(part, mine.take)
    }
  } catch (error) {
    throw error.name === 'AbortError' && !signal.aborted ? new Error('the gateway was silent') : error
  } finally {
    clearTimeout(timer)
    signal.removeEventListener('abort', stop)
    end.abort()
  }
}

function event(text, take) {
  let data = ''
  for (const line of text.split('\n')) {
    if (line.startsWith('id: ')) position = line.slice(4)
    if (line.startsWith('data: ')) data = line.slice(6)
  }
  if (data) take(JSON.parse(data))
}
