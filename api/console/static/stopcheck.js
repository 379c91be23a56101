// "Safe to stop?" for a cluster or a node. The gateway looks at every device record for it, so this does not poll.
import { h, replace } from './dom.js'
import { send } from './api.js'
import { showFindings } from './findings.js'
import { time } from './format.js'
import { scanSeconds } from './review.js'
import { button, section, sentence, status } from './ui.js'

// An automatic check waits at least minPause milliseconds after the last check, and pauseFactor times its duration.
const minPause = 10_000, pauseFactor = 10
// After freshFor milliseconds, "safe" is only history.
const freshFor = 60_000

/**
 * Returns the section of a page with the answer. If the brokers change, the answer is void, and a new check follows.
 * @param {import('./controls.js').Page} page
 * @param {string} path of the cluster or node in the API
 */
export function watchStopCheck(page, path) {
  const answer = h('div', { class: 'review', 'aria-live': 'polite' })
  const again = button('Check again', () => { if (!running) check() })
  let running = false, described = '', checked = '', next = 0, newest = 0 // newest is the Raft index of a change
  /** @type {{at: number, index: number, safe?: boolean, findings?: import('./findings.js').Finding[], error?: string} | null} */
  let last = null

  /** Asks the gateway. */
  async function check() {
    const at = Date.now(), known = newest
    running = true
    checked = described
    show()
    try {
      const reply = await send('GET', path + '/stop-check', { signal: page.signal, seconds: scanSeconds })
      last = { ...await reply.json(), at, index: Math.max(known, Number(reply.headers.get('Turnout-Index'))) }
    } catch (error) {
      last = { at, index: known, error: /** @type {Error} */ (error).message }
    }
    running = false
    next = Date.now() + Math.max(minPause, pauseFactor * (Date.now() - at))
    show()
    setTimeout(show, freshFor) // also if the page can no longer load
  }

  // Any change by an operator may send devices there, so it voids "safe".
  const isOutdated = () => checked !== described || Boolean(last?.safe && newest > last.index)

  /** Shows the last answer, as far as it still holds. */
  function show() {
    again.setAttribute('aria-disabled', String(running))
    if (running || !last) return replace(answer, h('p', status('busy', 'Checking what still waits there…')))
    const { at, safe, findings = [], error } = last
    let verdict = status('warn', 'Unknown')
    if (safe === false) verdict = status('bad', 'Not safe to stop')
    else if (safe && !isOutdated()) {
      verdict = Date.now() - at < freshFor ? status('ok', 'Safe to stop') : status('off', 'Was safe to stop; check again first')
    }
    replace(answer, h('p', { class: 'summary' }, verdict, h('span', { class: 'muted' }, 'Checked at ', time(at))),
      error && h('p', sentence('the check failed: ' + error)),
      isOutdated() && h('p', 'Something has changed since this check. Another one follows.'), showFindings(findings))
  }

  return {
    element: section('Safe to stop?', answer, h('div', { class: 'actions' }, again)),
    /** @param {{change?: {id: number}}} event of the live stream */
    noteEvent(event) {
      newest = Math.max(newest, event.change?.id || 0)
      if (last?.safe) show()
    },
    /** Lets the next automatic check start without a pause. Call it after the person's own change. */
    expedite() { next = 0 },
    /**
     * Call it after each load of the page. The first call starts a check.
     * @param {unknown} description of the brokers, which must change rarely
     */
    update(description) {
      described = JSON.stringify(description)
      if (isOutdated() && !running && Date.now() >= next) check()
      else show()
    },
  }
}
