// One live session of a device, as "turnout session show" prints it.
import { h } from '../dom.js'
import { bytes, count, deviceName, nodeName, number, time } from '../format.js'
import { facts } from '../ui.js'

/**
 * @typedef {{items: {filter: string, qos: number}[], complete: boolean}} Subscriptions
 * @typedef {{key: string, client_id: string, username?: string, cluster: string, node?: object, gateway: string,
 *   gateway_name?: string, since: string, remote: string, listener: string, protocol: string, from_device: number,
 *   to_device: number, subscriptions?: Subscriptions,
 *   details?: {keep_alive: number, messages_from_device: number, messages_to_device: number}}} Session
 */

/** @param {Session} s */
export function showSession(s) {
  const d = s.details, absent = h('span', { class: 'muted' }, d ? 'none' : 'unknown: an older release served the connection')
  return facts([
    ['Node', `${nodeName(s.node)} of ${s.cluster}`], ['Gateway', s.gateway_name || s.gateway], ['Since', time(s.since)],
    ['Remote', `${s.remote}, listener ${s.listener}`], ['MQTT', s.protocol],
    ['Client ID', s.client_id === s.key ? null : deviceName(s.client_id)],
    ['User name', s.username ? deviceName(s.username) : absent.cloneNode(true)],
    ['Keep alive', d?.keep_alive ? `${number(d.keep_alive)} s` : absent],
    ['In', [d && count(d.messages_from_device, 'message') + ', ', bytes(s.from_device), ' from the device']],
    ['Out', [d && count(d.messages_to_device, 'message') + ', ', bytes(s.to_device), ' to the device']],
    ['Subscriptions', showSubscriptions(s.subscriptions)],
  ])
}

/** @param {Subscriptions} [noted] */
function showSubscriptions(noted) {
  const lines = noted?.items.map(s => h('div', h('code', deviceName(s.filter)), ` QoS\u00a0${s.qos}`)) || []
  if (noted?.complete) return lines.length ? lines : 'none'
  return [lines, h('p', { class: 'muted' }, lines.length ? 'There may be more.' : 'Unknown.',
    ' Gateways record those of persistent sessions that they saw begin.')]
}
