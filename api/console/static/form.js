// Forms and dialogs. What the gateway says about a field stands next to it.
import { h, namesake, replace } from './dom.js'
import { assess, Review } from './review.js'
import { problem, sentence } from './ui.js'

let ids = 0

// form makes a form. o has:
//   fields   list of {name, label, type, value, options, hint, required, at, when, rows, placeholder, whole}
//            type: text (default), number, textarea, select, checkbox, or password; options: values, or {value, label}
//            at: places in the API's errors that mean this field, without it body.NAME; when(values): whether the field is there
//   action   text of the button; kind: primary (default) or danger
//   request  function of the values that returns the write. The form sends it as a dry run first, and shows the findings before its button.
//            The button repeats the dry run, and writes only if that has nothing new
//   examine  async function of the request and a signal, in place of the plain dry run; it returns an Outcome
//   early    the dry run starts when the dialog opens, and not with the button. This is the default without fields
//   outcome  of a dry run that the page has made itself
//   check    async function of the values and a signal before the dry run; what it returns, a text or {message, errors}, is a warning that the reader
//            accepts by sending the same again
//   submit   async function of the values and of the answer to the request; its error is shown
//   describe function of that error; it may return a text that is shown with it
//   row      fields stand beside each other where there is room, but a whole one has a line of its own
//   cancel   called by a second button; without it there is none. cancelLabel is its text
/**
 * @typedef {import('./review.js').Request} Request
 * @typedef {import('./review.js').Outcome} Outcome
 * @param {{fields?: object[], action: string, kind?: string, row?: boolean, request?: (values: any) => Request,
 *   examine?: (request: Request, signal: AbortSignal) => Promise<Outcome>, early?: boolean, outcome?: Outcome,
 *   check?: Function, submit: Function, describe?: Function, cancel?: Function, cancelLabel?: string}} options
 */
export function form({ fields = [], action, kind = 'primary', row, request, examine = assess, early = !fields.length, outcome, check, submit, describe, cancel, cancelLabel = 'Cancel' }) {
  let sending = false
  const inputs = fields.map(field)
  const top = h('div')
  const values = () => Object.fromEntries(inputs.filter(i => !i.row.hidden).map(i => [i.name, i.read()]))
  const update = () => {
    const now = Object.fromEntries(inputs.map(i => [i.name, i.read()]))
    for (const i of inputs) i.row.hidden = i.when ? !i.when(now) : false
  }
  const clearErrors = () => {
    replace(top)
    for (const i of inputs) i.wrong('')
  }
  const look = () => review.run(false).catch(error => explain(error, inputs, top))
  const review = new Review({ action, kind, retry: look, async examine(signal) {
    clearErrors()
    const now = values(), warning = await check?.(now, signal)
    signal.throwIfAborted()
    if (warning) explain(typeof warning === 'string' ? { message: warning } : warning, inputs, top, 'warn')
    return { confirm: identifyWarning(warning), ...request && await examine(request(now), signal) }
  } })

  // send reports whether the form has done its work.
  async function send() {
    if (sending || review.isBlocked()) return false
    if (!review.running) clearErrors()
    const empty = inputs.filter(i => !i.row.hidden && i.required && i.read() === '')
    for (const i of empty) i.wrong('is missing')
    empty[0]?.input.focus()
    if (empty.length) return false
    sending = true
    try {
      const wasShown = element.isConnected
      if ((request || check) && !await review.approve()) return false
      if (element.closest('dialog:not([open])') || wasShown && !element.isConnected) return false // the person has cancelled or left meanwhile
      review.button.disabled = true
      const now = values(), answer = request ? await review.write(request(now)) : null
      if (answer === undefined) return false
      await submit(now, answer)
      return true
    } catch (error) {
      if (!outcome) review.reset()
      explain(error, inputs, top)
      if (describe?.(error)) top.append(h('p', describe(error)))
      return false
    } finally {
      sending = review.button.disabled = false
    }
  }

  const element = h('form', { novalidate: true, class: row ? 'row' : null,
    oninput: event => {
      update()
      review.reset()
      if (early && request && event.target.matches('select, [type=checkbox]')) look() // not for each letter: a dry run can take seconds
    },
    onkeydown: event => { // a key that is held down must not accept findings
      if (event.repeat && event.key === 'Enter' && !event.target.matches('textarea')) event.preventDefault()
    },
    onsubmit: event => {
      event.preventDefault()
      send()
    },
  }, top, inputs.map(i => i.row), review.element,
  h('div', { class: 'actions' }, review.button, cancel ? h('button', { type: 'button', onclick: cancel }, cancelLabel) : null))
  update()
  if (outcome) review.show(outcome, false)
  else if (early && request) look()
  return Object.assign(element, { values, send, end: () => review.reset() })
}

/**
 * Returns what tells one warning from another. The texts of its errors may differ with each attempt, so only their fields count.
 * @param {string | {message: string, errors?: {location: string}[]} | null | undefined} warning
 */
function identifyWarning(warning) {
  if (!warning) return false
  return typeof warning === 'string' ? warning : [warning.message, ...(warning.errors || []).map(e => e.location)].join()
}

// explain puts each of an error's parts next to its field, and the rest on top.
function explain(error, inputs, top, kind = 'bad') {
  const rest = []
  const shown = inputs.filter(i => !i.row.hidden), texts = new Map()
  let first = null
  for (const e of error.errors || []) {
    const i = shown.find(i => i.at.includes(e.location)) || shown.find(i => i.at.some(place => e.location.startsWith(place + '.')))
    if (i) texts.set(i, [...texts.get(i) || [], e.message])
    else rest.push(e)
    first ||= i
  }
  for (const [i, messages] of texts) i.wrong(messages.map(sentence).join(' '))
  if (rest.length || !first || kind === 'warn') replace(top, problem({ message: error.message, errors: rest }, kind))
  first?.input.focus()
}

function field(f) {
  const id = 'field-' + ++ids
  const note = h('p', { id: id + '-error', class: 'wrong', hidden: true })
  const hint = f.hint ? h('p', { id: id + '-hint', class: 'hint' }, f.hint) : null
  const common = { id, name: f.name, 'aria-describedby': `${id}-error ${id}-hint`, autocomplete: 'off' }
  let input
  if (f.type === 'select') {
    input = h('select', common, f.options.map(o => typeof o === 'object' ? h('option', { value: o.value }, o.label) : h('option', { value: o }, o)))
    if (f.value !== undefined) input.value = f.value
  } else if (f.type === 'textarea') {
    input = h('textarea', { ...common, rows: f.rows || 4, value: f.value || '', spellcheck: 'false' })
  } else if (f.type === 'checkbox') {
    input = h('input', { ...common, type: 'checkbox', checked: Boolean(f.value) })
  } else {
    input = h('input', { ...common, type: f.type === 'number' ? 'text' : f.type || 'text', inputmode: f.type === 'number' ? 'numeric' : null, value: f.value ?? '',
      placeholder: f.placeholder, spellcheck: 'false', autocapitalize: 'none' })
  }
  const label = h('label', { for: id }, f.label)
  const row = h('div', { class: 'field' + (f.type === 'checkbox' ? ' check' : '') + (f.whole ? ' whole' : '') }, f.type === 'checkbox' ? [input, label] : [label, input], hint, note)
  return {
    name: f.name, input, row, when: f.when, required: f.required, at: [f.at || 'body.' + f.name].flat(),
    read() {
      if (f.type === 'checkbox') return input.checked
      const text = f.type === 'textarea' || f.type === 'password' ? input.value : input.value.trim()
      // What is no number goes to the gateway as it is, which says what it wants.
      return f.type === 'number' && text !== '' && !Number.isNaN(Number(text)) ? Number(text) : text
    },
    wrong(text) {
      note.hidden = !text
      note.textContent = text && sentence(text)
      if (text) input.setAttribute('aria-invalid', 'true')
      else input.removeAttribute('aria-invalid')
    },
  }
}

// ask opens a dialog with a form and closes it when submit has succeeded. It takes what form takes, a title and text. Escape closes it too.
/**
 * @param {{title: string, text?: unknown} & Parameters<typeof form>[0]} options
 */
export function ask({ title, text, ...rest }) {
  show(title, text, close => form({ ...rest, cancel: close, submit: async (values, answer) => {
    await rest.submit(values, answer)
    close()
  } }))
}

// actWait is how many milliseconds a change may take before act shows that it waits.
const actWait = 700
const acting = new Set() // titles, so that a double click makes one change

// act makes the change of a button that asks nothing. It takes what ask takes, and opens the dialog only for findings, an error or a slow answer.
/** @param {{title: string} & Parameters<typeof form>[0]} options */
export async function act({ title, ...rest }) {
  if (acting.has(title)) return
  acting.add(title)
  let close = null
  const element = form({ ...rest, cancel: () => close(), submit: (values, answer) => {
    clearTimeout(timer)
    close?.()
    return Promise.resolve(rest.submit(values, answer)).catch(() => {}) // the change is made, and the frame says that the connection is lost
  } })
  const reveal = () => close || show(title, null, end => {
    close = end
    return element
  })
  const timer = setTimeout(reveal, actWait)
  if (!await element.send()) reveal()
  acting.delete(title)
}

// tell opens a dialog that only shows something.
export function tell(title, text) {
  show(title, text, close => h('button', { type: 'button', onclick: close }, 'Close'))
}

function show(title, text, end) {
  const id = 'dialog-' + ++ids, opener = document.activeElement
  const dialog = h('dialog', { 'aria-labelledby': id, onclose: () => {
    dialog.querySelector('form')?.end()
    dialog.remove()
    if (document.activeElement !== document.body) return // this event comes late: the person may have gone on
    if (!opener.isConnected) (namesake(document, opener) || document.querySelector('h1'))?.focus() // the page has changed meanwhile
  } }, h('h2', { id }, title), text ? h('div', { class: 'text' }, [text].flat().map(t => typeof t === 'string' ? h('p', t) : t)) : null,
    end(() => dialog.close()))
  document.body.append(dialog)
  dialog.showModal()
  dialog.querySelector('input, select, textarea')?.focus()
}
