// Forms and dialogs. What the gateway says about a field stands next to it.
import { h, namesake, replace } from './dom.js'
import { problem, sentence } from './ui.js'

let ids = 0

// form makes a form. o has:
//   fields   list of {name, label, type, value, options, hint, required, at, when, rows, placeholder, whole}
//            type: text (default), number, textarea, select, checkbox, or password; options: values, or {value, label}
//            at: places in the API's errors that mean this field, without it body.NAME; when(values): whether the field is there
//   action   text of the button; kind: primary (default) or danger
//   check    async function of the values before submit; what it returns, a text or {message, errors}, is a warning that the reader accepts by sending the
//            same again
//   submit   async function of the values; its error is shown
//   row      fields stand beside each other where there is room, but a whole one has a line of its own
//   cancel   called by a second button; without it there is none
/**
 * @param {{fields?: object[], action: string, kind?: string, row?: boolean, check?: Function, submit: Function,
 *   cancel?: Function}} options
 */
export function form({ fields = [], action, kind = 'primary', row, check, submit, cancel }) {
  let accepted = '' // values with whose warning the reader is content
  const inputs = fields.map(field)
  const top = h('div')
  const send = h('button', { type: 'submit', class: kind }, action)
  const values = () => Object.fromEntries(inputs.filter(i => !i.row.hidden).map(i => [i.name, i.read()]))
  const update = () => {
    const now = Object.fromEntries(inputs.map(i => [i.name, i.read()]))
    for (const i of inputs) i.row.hidden = i.when ? !i.when(now) : false
  }
  const element = h('form', { novalidate: true, class: row ? 'row' : null, oninput: update, onsubmit: async event => {
    event.preventDefault()
    replace(top)
    for (const i of inputs) i.wrong('')
    send.textContent = action
    const empty = inputs.filter(i => !i.row.hidden && i.required && i.read() === '')
    for (const i of empty) i.wrong('is missing')
    if (empty.length) return empty[0].input.focus()
    send.disabled = true
    try {
      const now = values(), text = JSON.stringify(now)
      const warning = check && accepted !== text ? await check(now) : null
      if (warning) {
        accepted = text
        explain(typeof warning === 'string' ? { message: warning } : warning, inputs, top, 'warn')
        send.textContent = action + ' all the same'
      } else {
        await submit(now)
      }
    } catch (error) {
      explain(error, inputs, top)
    } finally {
      send.disabled = false
    }
  } }, top, inputs.map(i => i.row), h('div', { class: 'actions' }, send, cancel ? h('button', { type: 'button', onclick: cancel }, 'Cancel') : null))
  update()
  element.values = values
  return element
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
  show(title, text, close => form({ ...rest, cancel: close, submit: async values => {
    await rest.submit(values)
    close()
  } }))
}

// tell opens a dialog that only shows something.
export function tell(title, text) {
  show(title, text, close => h('button', { type: 'button', onclick: close }, 'Close'))
}

function show(title, text, end) {
  const id = 'dialog-' + ++ids, opener = document.activeElement
  const dialog = h('dialog', { 'aria-labelledby': id, onclose: () => {
    dialog.remove()
    if (document.activeElement !== document.body) return // this event comes late: the person may have gone on
    if (!opener.isConnected) (namesake(document, opener) || document.querySelector('h1'))?.focus() // the page has changed meanwhile
  } }, h('h2', { id }, title), text ? h('div', { class: 'text' }, [text].flat().map(t => typeof t === 'string' ? h('p', t) : t)) : null,
    end(() => dialog.close()))
  document.body.append(dialog)
  dialog.showModal()
  dialog.querySelector('input, select, textarea')?.focus()
}
