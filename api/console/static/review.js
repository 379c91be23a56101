// The review of a change: its dry run, the findings, and the button that makes it. Each form has one.
import { h, replace } from './dom.js'
import { call, Problem } from './api.js'
import { isNewFinding, showFindings, showRelocations } from './findings.js'
import { button, notice, sentence, status } from './ui.js'

/**
 * @typedef {import('./findings.js').Assessment} Assessment
 * @typedef {{method: string, path: string, query?: object, body?: object, text?: BodyInit, type?: string,
 *   version?: number, create?: boolean}} Request a write, with the options of call
 * @typedef {object} Outcome what is known about a change
 * @property {Assessment} [assessment]
 * @property {boolean | string} [confirm] the person has to confirm the change, even without findings; a text identifies
 *   the reason, and another reason needs another confirmation
 * @property {string} [unknown] why the dry run has no answer
 * @property {string} [halted] why the press of the button has changed nothing
 * @property {import('./findings.js').Finding[]} [added] the findings that the person has not seen before
 */

// The gateway gives up on a request after two minutes.
export const scanSeconds = 125
let ids = 0

/**
 * Sends a request as a dry run, and returns the answer.
 * @param {Request} request
 * @param {AbortSignal} [signal]
 */
export function dryRun({ method, path, query, ...options }, signal) {
  return call(method, path, { ...options, query: { ...query, dry_run: true }, signal, seconds: options.text ? 0 : scanSeconds })
}

/**
 * Sends a request as a dry run. An answer without an assessment proves nothing.
 * @param {Request} request
 * @param {AbortSignal} signal
 */
export async function assess(request, signal) {
  return outcomeOf(await dryRun(request, signal))
}

/**
 * @param {{assessment?: Assessment} | null} answer of a dry run
 * @returns {Outcome}
 */
export function outcomeOf(answer) {
  return answer?.assessment ? { assessment: answer.assessment } : { unknown: 'the gateway did not assess the change' }
}

/**
 * Tells a dry run without an answer from one that the gateway refused, as it would refuse the write.
 * @param {unknown} error
 */
export function isUnanswered(error) {
  if (!(error instanceof Problem)) return error instanceof SyntaxError // a proxy answered with a page
  const olderRelease = error.errors.some((/** @type {{location: string}} */ e) => e.location === 'query.dry_run')
  return error.status >= 500 || [0, 408, 429].includes(error.status) || olderRelease
}

/** @param {string} reason why a dry run has no answer */
export function showUnknown(reason) {
  return h('div', { class: 'problem warn' }, status('warn', 'The effect of this change is unknown.'), h('p', sentence(reason)))
}

/** @param {Outcome} o */
const isHarmless = o => !o.unknown && !o.confirm && !o.assessment?.findings.length

/**
 * Review is idle, waits for a dry run, or shows an outcome. A write needs a dry run for the same values that ends after
 * the press of the button, and finds nothing that the person has not accepted.
 */
export class Review {
  /**
   * @param {{action: string, kind: string, examine: (signal: AbortSignal) => Promise<Outcome>, retry: () => void}} options
   *   examine runs the dry run for the present values of the form; retry is called by the button "Check again"
   */
  constructor(options) {
    this.options = options
    this.element = h('div', { class: 'review', 'aria-live': 'polite' })
    this.button = h('button', { type: 'submit', class: options.kind }, options.action)
    /** @type {Outcome | null} */
    this.outcome = null
    /** @type {{end: AbortController, answer: Promise<Outcome>} | null} */
    this.running = null
    /**
     * The outcomes at which the person has pressed the button. A finding that comes and goes is new only once.
     * @type {Outcome[]}
     */
    this.accepted = []
    /** The checkbox that overrides a blocking finding. @type {HTMLInputElement | null} */
    this.override = null
    // The second half of a double click must not accept findings that have only just appeared.
    this.button.addEventListener('click', (/** @type {MouseEvent} */ event) => { if (event.detail > 1) event.preventDefault() })
  }

  /** Forgets the outcome, and ends a dry run. */
  reset() {
    this.running?.end.abort()
    this.outcome = this.running = this.override = null
    this.accepted = []
    replace(this.element)
    this.setButton(this.options.action, false)
  }

  /**
   * Runs the dry run, or joins the one that runs. It throws the gateway's refusal.
   * @param {boolean} pressed the person has pressed the button already
   * @returns {Promise<boolean>} whether the change is harmless
   */
  async run(pressed) {
    if (!this.running) {
      this.reset()
      replace(this.element, h('p', status('busy', 'The gateway checks what this change would do.')))
    }
    const outcome = await this.awaitDryRun()
    if (outcome) this.show(outcome, pressed)
    return outcome !== null && isHarmless(outcome)
  }

  /**
   * Handles the press of the button. An outcome on the screen may be old, so the dry run is repeated. It throws the
   * gateway's refusal.
   * @returns {Promise<boolean>} whether the change is to be made
   */
  async approve() {
    if (!this.outcome) return this.run(true)
    this.accepted.push(this.outcome)
    const label = this.button.textContent || '', now = await this.awaitDryRun()
    if (!now) return false
    const seen = this.accepted.flatMap(o => o.assessment?.findings || [])
    const added = now.assessment?.findings.filter(f => isNewFinding(f, seen)) || []
    if (added.length || now.confirm && !this.accepted.some(o => o.confirm === now.confirm)) {
      this.show({ ...now, added, halted: 'the check now finds more than you have seen' }, true)
      return false
    }
    if (now.unknown && !this.accepted.some(o => o.unknown)) {
      this.show({ ...now, halted: 'the check could not be repeated' }, true)
      return false
    }
    this.running = null
    this.setButton(label, Boolean(this.override && !this.override.checked))
    return !this.isBlocked()
  }

  /**
   * Starts the dry run unless one runs.
   * @returns {Promise<Outcome | null>} null if the review was reset meanwhile
   */
  async awaitDryRun() {
    if (!this.running) {
      const end = new AbortController()
      this.running = { end, answer: this.options.examine(end.signal).catch(error => {
        if (isUnanswered(error)) return { unknown: error.message }
        throw error
      }) }
      this.setButton('Checking…', true)
    }
    const { end, answer } = this.running
    try {
      const outcome = await answer
      return end.signal.aborted ? null : outcome
    } catch (error) {
      if (end.signal.aborted) return null
      this.reset()
      throw error
    }
  }

  /**
   * @param {Outcome} outcome
   * @param {boolean} pressed the person has pressed the button already, and has to press it again
   */
  show(outcome, pressed) {
    const { assessment, unknown, halted, added, confirm } = outcome, blocks = Boolean(assessment?.findings.some(f => f.blocks))
    const label = this.options.action + (unknown || pressed && !isHarmless(outcome) ? ' all the same' : '')
    const id = 'override-' + ++ids
    this.outcome = outcome
    this.running = null
    this.override = blocks ? h('input', { id, type: 'checkbox', oninput: (/** @type {Event} */ event) => {
      event.stopPropagation() // it is no value of the form
      this.setButton(label, !this.override?.checked)
    } }) : null
    this.element.replaceChildren(...[ // replace would keep an equal checkbox with its tick
      halted && h('p', h('b', `Nothing was changed, because ${halted}.`)),
      unknown && [showUnknown(unknown), h('div', { class: 'actions' }, button('Check again', this.options.retry))],
      assessment && [showRelocations(assessment.relocations),
        showFindings(assessment.findings, added) || !confirm && h('p', status('ok', 'Nothing would be lost.'))],
      blocks && h('div', { class: 'field check' }, this.override, h('label', { for: id }, 'Do it anyway (force)')),
    ].flat().filter(Boolean))
    this.setButton(label, blocks)
    if (pressed && !isHarmless(outcome)) this.element.scrollIntoView({ block: 'nearest' })
  }

  /**
   * @param {string} text
   * @param {boolean} waits unlike disabled, this lets the button keep the focus
   */
  setButton(text, waits) {
    this.button.textContent = text
    this.button.setAttribute('aria-disabled', String(waits))
  }

  /** Reports whether a finding blocks the change and the person has not overridden it. Then it points at the checkbox. */
  isBlocked() {
    if (!this.override || this.override.checked) return false
    this.override.focus()
    return true
  }

  /**
   * Makes the change. If the gateway blocks it, the review shows why.
   * @param {Request} request
   * @returns {Promise<any>} the answer, or undefined if the change was blocked
   */
  async write({ method, path, ...options }) {
    const seen = this.accepted.flatMap(o => o.assessment?.findings || [])
    if (this.override?.checked) options.query = { ...options.query, force: true }
    try {
      const answer = await call(method, path, options)
      for (const f of answer?.assessment?.findings || []) {
        if (!seen.some(known => known.kind === f.kind)) notice(`The change has a new finding: ${f.message}`, 'warn')
      }
      return answer
    } catch (error) {
      if (!(error instanceof Problem) || !error.body.assessment) throw error
      this.show({ assessment: error.body.assessment, halted: 'a finding now blocks the change' }, true)
      return undefined
    }
  }
}
