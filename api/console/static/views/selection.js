// The devices that are ticked in the list, and the actions on them.
import { h, replace } from '../dom.js'
import { call, can, url } from '../api.js'
import { ask } from '../form.js'
import { count, deviceName, number } from '../format.js'
import { button, notice } from '../ui.js'

const maxSelected = 1000, maxNamed = 5

export class Selection {
  /**
   * @param {{list: HTMLElement, listKeys: () => string[], clusters: string[], changed: () => unknown}} options
   *   list contains the checkboxes; listKeys returns the loaded devices; changed is called after an action
   */
  constructor(options) {
    this.options = options
    /** @type {Set<string>} */
    this.keys = new Set()
    this.element = h('div', { class: 'actions selection' })
  }

  /** @param {string} key */
  makeCheckbox(key) {
    return h('input', { type: 'checkbox', value: key, checked: this.keys.has(key), 'aria-label': `Select ${deviceName(key)}`,
      onchange: () => this.select(this.keys.delete(key) ? [...this.keys] : [...this.keys, key]) })
  }

  /** @param {string[]} keys replace the selection */
  select(keys) {
    if (keys.length > maxSelected) notice(`You can select ${number(maxSelected)} devices. Use Import or Moves for more.`, 'warn')
    this.keys = new Set(keys.slice(0, maxSelected))
    for (const box of this.options.list.querySelectorAll('input')) box.checked = this.keys.has(box.value)
    const cluster = { name: 'cluster', label: 'Cluster', type: 'select', options: this.options.clusters }
    replace(this.element, keys.length > 0 && [
      h('b', `${number(this.keys.size)} selected`),
      can('operate') && [ // a token that is limited to clusters may not import
        button('Assign', () => this.askWrite('Assign', 'They belong to this cluster from their next connect on.', {}, [cluster])),
        button('Block', () => this.askWrite('Block', 'The gateways refuse their next connect. To end their connections, disconnect them afterwards.', { blocked: true })),
        button('Unblock', () => this.askWrite('Unblock', 'They may connect again.', { blocked: false })),
        button('Remove', () => this.askWrite('Remove', 'Their assignments, pins and blocks are forgotten.', null)),
      ],
      button('Disconnect', () => this.askDisconnect()),
      button('Select all loaded', () => this.select(this.options.listKeys())),
      button('Select none', () => this.select([])),
    ])
  }

  /**
   * Returns the texts of a dialog.
   * @param {string} action
   * @param {string} effect
   */
  describe(action, effect) {
    const { size } = this.keys, names = [...this.keys].slice(0, maxNamed).map(deviceName).join(', ')
    return { title: `${action} ${count(size, 'device')}`, action, kind: /Assign|Unblock/.test(action) ? 'primary' : 'danger',
      text: [names + (size > maxNamed ? ` and ${number(size - maxNamed)} more` : ''), effect] }
  }

  /**
   * @param {string} action
   * @param {string} effect
   * @param {object | null} change of each record, beside the values of the fields; null removes the records
   * @param {object[]} fields
   */
  askWrite(action, effect, change, fields = []) {
    const keys = [...this.keys]
    ask({
      ...this.describe(action, effect), fields, early: true,
      request: v => ({ method: 'POST', path: change ? '/v1/devices:import' : '/v1/devices:remove',
        type: 'application/x-ndjson', text: keys.map(key => JSON.stringify({ key, ...change, ...v }) + '\n').join('') }),
      submit: () => {
        notice(`${action.replace(/e?$/, 'ed')} ${count(keys.length, 'device')}`)
        if (!change) this.select([])
        this.options.changed()
      },
    })
  }

  /** The API disconnects one device at a time. After an error, the button continues with the rest. */
  askDisconnect() {
    const left = new Set(this.keys)
    let closed = 0, partial = false
    ask({
      ...this.describe('Disconnect', 'Their connections end. Most devices connect again at once.'),
      fields: [{ name: 'mode', label: 'Their wills', type: 'select', options: [
        { value: 'disconnect', label: 'are not published' }, { value: 'close', label: 'are published by the broker' }] }],
      describe: () => `Not disconnected yet: ${count(left.size, 'device')}.`,
      submit: async (/** @type {object} */ query) => {
        const dialog = document.querySelector('dialog')
        for (const key of left) {
          if (!dialog?.open) break // cancelled
          const done = await call('DELETE', url`/v1/devices/${key}/session`, { query })
          closed += done.closed
          partial = partial || done.partial || done.more
          left.delete(key)
        }
        notice(`Closing ${count(closed, 'connection')}`)
        if (partial || left.size) notice('Some of the devices may still be connected', 'warn')
        this.options.changed()
      },
    })
  }
}
