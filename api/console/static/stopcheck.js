// "Safe to stop?" for a cluster or a node. The gateway looks at every device record for it, so this does not poll.
import { h, replace } from './dom.js'
import { call } from './api.js'
import { showFindings } from './findings.js'
import { time } from './format.js'
import { scanSeconds } from './review.js'
import { button, section, sentence, status } from './ui.js'

// An automatic check waits at least minPause milliseconds after the last check, and pauseFactor times its duration.
const minPause = 10_000, pauseFactor = 10
// After freshFor milliseconds, "safe" is only history.
const freshFor = 60_000

/**
 * Returns a section, and two functions. Call update after each load of the page, with a short description of the
 * brokers. The first call starts a check. Another description voids the answer, and leads to a new check after a pause.
 * Call expedite before a load that follows the person's own change: then that check does not wait.
 * @param {import('./controls.js').Page} page
 * @param {string} path of the cluster or node in the API
 */
export function watchStopCheck(page, path) {
  const answer = h('div', { class: 'review', 'aria-live': 'polite' })
  const again = button('Check again', () => { if (!running) check() })
  let running = false, described = '', checked = '', next = 0
  /** @type {{at: number, safe?: boolean, findings?: import('./findings.js').Finding[], error?: string} | null} */
  let last = null

  /** Asks the gateway. */
  async function check() {
    const at = Date.now()
    running = true
    checked = described
    show()
    last = await call('GET', path + '/stop-check', { signal: page.signal, seconds: scanSeconds })
      .then(found => ({ at, safe: found.safe, findings: found.findings }), error => ({ at, error: error.message }))
    running = false
    next = Date.now() + Math.max(minPause, pauseFactor * (Date.now() - at))
    show()
    setTimeout(show, freshFor) // also if the page can no longer load
  }

  /** Shows the last answer, as far as it still holds. */
  function show() {
    again.setAttribute('aria-disabled', String(running))
    if (running || !last) return replace(answer, h('p', status('busy', 'Checking what still waits there…')))
    const { at, safe, findings = [], error } = last
    let verdict = status('warn', 'Unknown')
    if (findings.some(f => f.severity !== 'unknown')) verdict = status('bad', 'Not safe to stop')
    else if (safe && checked === described) {
      verdict = Date.now() - at < freshFor ? status('ok', 'Safe to stop') : status('off', 'Was safe to stop; check again first')
    }
    replace(answer, h('p', { class: 'summary' }, verdict, h('span', { class: 'muted' }, 'Checked at ', time(at))),
      error && h('p', sentence('the check failed: ' + error)),
      checked !== described && h('p', 'Something has changed since this check. Another one follows.'), showFindings(findings))
  }

  return {
    element: section('Safe to stop?', answer, h('div', { class: 'actions' }, again)),
    /** Lets the next automatic check start without a pause. */
    expedite() { next = 0 },
    /** @param {unknown} description */
    update(description) {
      described = JSON.stringify(description)
      if (described !== checked && !running && Date.now() >= next) check()
      else show()
    },
  }
}
