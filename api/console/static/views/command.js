// A command to one device, and its reply.
import { h, replace } from '../dom.js'
import { call, can, url } from '../api.js'
import { ask } from '../form.js'
import { deviceName, time, words } from '../format.js'
import { facts, sentence, status } from '../ui.js'

/** @type {Record<string, string[]>} */
const outcomes = {
  dispatched: ['ok', 'Delivered to the device’s session'], accepted: ['ok', 'The broker took it'],
  retained: ['ok', 'The broker keeps it until the device subscribes'],
  no_subscriber: ['warn', 'Nobody subscribed to the topic'], offline: ['warn', 'The device is offline'],
  rejected: ['bad', 'Refused'], unknown: ['warn', 'The outcome is not known'],
}

const fields = [
  { name: 'payload', label: 'Payload', type: 'textarea', rows: 5 },
  { name: 'subtopic', label: 'Subtopic', when: () => can('operate'), // not with a token that is limited to clusters
    hint: 'Levels below the device’s own topic, such as config. Empty: the cluster’s command topic.' },
  { name: 'wait_reply', label: 'Wait for a reply', type: 'select', options: [{ value: '', label: 'no' }, '5s', '15s', '45s'] },
  { name: 'qos', label: 'QoS', type: 'select', options: [{ value: '', label: 'that of the channel' }, '0', '1'] },
  { name: 'id', label: 'ID', hint: 'A command with the same ID is sent only once. Empty: a new one.' },
  { name: 'retain', label: 'Retain', type: 'checkbox',
    hint: 'The broker keeps the command for a device that subscribes later. An empty payload deletes it.' },
]

/**
 * Asks for a command and sends it.
 * @param {string} key
 * @param {HTMLElement} result shows the outcome and the reply
 */
export function askCommand(key, result) {
  /** @param {Record<string, string>} v */
  async function submit(v) {
    result.hidden = true
    const chosen = Object.fromEntries(Object.entries(v).filter(([, value]) => value))
    const body = { ...chosen, payload: v.payload, qos: v.qos ? Number(v.qos) : undefined }
    const done = await call('POST', url`/v1/devices/${key}/commands`, { body })
    const [kind, text] = outcomes[done.outcome] || ['off', words(done.outcome)]
    if (kind !== 'ok' && !done.reply) throw new Error(text + (done.detail ? ': ' + done.detail : ''))
    replace(result, h('h2', 'Command'), facts([
      ['Outcome', status(kind, v.retain && !v.payload ? 'The retained command is deleted' : `${text} (${done.outcome})`)],
      ['Detail', done.detail], ['Repeated', done.repeated && 'Nothing was sent: this is the result of an earlier try.'],
      ['Cluster', done.cluster], ['Time', time(Date.now())], ['ID', deviceName(done.id)],
      ['Reply', done.reply ? showReply(done.reply) : done.no_reply && status('warn', sentence(done.no_reply))],
    ]))
    result.hidden = false
  }
  ask({ title: `Send a command to ${deviceName(key)}`, action: 'Send', fields, submit })
}

/** @param {{payload?: string, payload_base64?: string}} reply */
function showReply({ payload, payload_base64: encoded }) {
  if (encoded) return ['Not text, so in base64:', h('pre', { class: 'reply' }, encoded)]
  if (!payload) return h('span', { class: 'muted' }, 'empty')
  return h('pre', { class: 'reply' }, payload.replace(/[^\P{C}\n\t]/gu, c => deviceName(c).slice(1, -1)))
}
