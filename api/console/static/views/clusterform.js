// The settings of a cluster in a dialog: for a new one, and for one that is there.
import { call, url } from '../api.js'
import { ask } from '../form.js'
import { scanSeconds } from '../review.js'
import { listLimitFields, readLimits } from './limits.js'

/** The drivers that use a management API. @type {Record<string, string>} */
export const products = { emqx: 'EMQX 5 or 6', emqx4: 'EMQX 4', rabbitmq: 'RabbitMQ', vernemq: 'VerneMQ' }

// askCluster asks for them, has the gateway test them, and stores them. Then it calls done with the name. old is the cluster to change, or nothing; others are
// the names of all clusters.
export function askCluster(old, others, done) {
  const was = old?.spec || { driver: 'emqx', channel: { kind: 'emqx' } }
  // The command line sets up a channel service. This form keeps it, or drops it with its secret.
  const service = was.channel?.kind === 'http' ? [{ value: 'http', label: 'over your service' }] : []
  const credential = service.length ? undefined : was.channel?.credential
  const byURL = v => (old ? was : v).driver !== 'static', tls = v => v.tls !== ''
  const chosenChannel = v => byURL(v) ? v.channel : v.listed_channel
  let recognised = '' // the driver that the last check found
  // What the dialog does not ask for stays as it is. An empty field means the default.
  const spec = v => {
    const driver = old ? was.driver : v.driver || recognised
    const chosen = chosenChannel(v)
    const kind = chosen === 'emqx' && driver !== 'emqx' && !was.channel?.url ? 'mqtt' : chosen
    const channel = kind === (was.channel?.kind || '') && old ? was.channel : kind ? { ...was.channel, url: undefined, kind } : undefined
    return {
      ...old ? was : { driver: driver || undefined },
      ...byURL(v) ? { management_urls: v.management_urls.split(/\s+/), credential: v.credential || undefined, management_ca: v.management_ca || undefined } : { addresses: addresses(v.addresses) },
      channel: kind ? { ...channel, credential: kind === 'http' ? channel.credential : v.channel_credential || undefined,
        reply_credential: v.reply_credential || undefined, topic: v.topic || undefined, reply_topic: v.reply_topic || undefined } : channel,
      tls: tls(v) ? { server_name: v.server_name || undefined, ca: v.ca || undefined, insecure: v.tls === 'any' || undefined,
        cert: v.cert || undefined, key: v.key || undefined, hand_over: v.hand_over || undefined } : undefined,
      ...old ? Object.fromEntries(numbers.map(({ name }) => [name, v[name] === '' ? undefined : v[name]])) : {},
      ...old?.spec.capacity && v.capacity === '' ? { capacity: 0 } : {},
      sharing: v.sharing || undefined,
      ...old ? { standby: v.standby || undefined, carry_sessions: v.carry_sessions, device_limits: readLimits(v),
        standby_without_quorum: Boolean(v.standby && v.standby_without_quorum),
        device_subscriptions: v.device_subscriptions.split('\n').map(l => l.trim()).filter(Boolean) } : {},
    }
  }
  const name = v => old?.name || v.name
  ask({
    title: old ? `Change ${old.name}` : 'Add a cluster', action: old ? 'Change' : 'Add', text: 'The gateway tests the settings before it stores them.',
    fields: [
      old ? null : { name: 'name', label: 'Name', at: 'path.cluster', required: true, hint: 'Lower-case letters, digits and hyphens' },
      old ? null : { name: 'driver', label: 'Nodes', type: 'select', options: [
        { value: '', label: 'found by URL; the product is recognised' },
        ...Object.entries(products).map(([value, title]) => ({ value, label: `found by the API of ${title}` })),
        { value: 'static', label: 'from a list' }] },
      { name: 'management_urls', label: 'URL of the management API', value: was.management_urls?.join(' '), placeholder: 'http://emqx.internal:18083', when: byURL, required: true,
        hint: 'EMQX, RabbitMQ or VerneMQ; one URL is enough. Other brokers: dns://NAME or dns://_SERVICE._tcp.NAME' },
      { name: 'credential', label: 'Where the gateways find the API key', value: was.credential, placeholder: 'file:/etc/turnout/west.key', when: byURL, hint: 'env:NAME or file:/path with key:secret, readable on every gateway. Never the key itself' },
      { name: 'management_ca', label: 'CA of the management API', value: was.management_ca, placeholder: 'file:/etc/turnout/ca.pem', when: v => byURL(v) && /https:/.test(v.management_urls), hint: 'Empty: those of the system' },
      { name: 'addresses', label: 'Addresses of the nodes', type: 'textarea', rows: 3, value: Object.entries(was.addresses || {}).map(pair => pair.join('=')).join('\n'), when: v => !byURL(v), required: true, hint: 'One a line: w1=10.0.0.1:1883' },
      { name: 'channel', label: 'Commands to devices', type: 'select', at: 'body.channel', options: [{ value: '', label: 'none' }, { value: 'emqx', label: 'over the API of EMQX 5 or 6, or else MQTT' }, { value: 'mqtt', label: 'over MQTT' }, ...service], value: was.channel?.kind || '', when: byURL },
      { name: 'listed_channel', label: 'Commands to devices', type: 'select', at: 'body.channel', options: [{ value: '', label: 'none' }, { value: 'mqtt', label: 'over MQTT' }, ...service], value: was.driver === 'static' ? was.channel?.kind || '' : '', when: v => !byURL(v) },
      { name: 'channel_credential', label: 'Channel credential', at: 'body.channel.credential', value: credential,
        placeholder: 'file:/etc/turnout/channel.key', when: v => !['', 'http'].includes(chosenChannel(v)),
        hint: 'env:NAME or file:/path with user:password for MQTT, key:secret for the API. Empty: no login, or the API key' },
      { name: 'reply_credential', label: 'Reply credential', at: 'body.channel.reply_credential',
        value: was.channel?.reply_credential, when: v => chosenChannel(v) !== '', hint: 'The same for the MQTT login that reads replies and retained messages. Empty: that of commands over MQTT, or else no login' },
      { name: 'topic', label: 'Command topic', at: 'body.channel.topic', value: was.channel?.topic, when: v => chosenChannel(v) !== '',
        placeholder: 'devices/{key}/commands', hint: '{key} stands for the device key' },
      { name: 'reply_topic', label: 'Reply topic', at: 'body.channel.reply_topic', value: was.channel?.reply_topic, when: v => chosenChannel(v) !== '',
        placeholder: 'devices/{key}/replies', hint: 'It may also have {id}, the ID of the command' },
      { name: 'sharing', label: 'Messages and sessions', type: 'select', value: was.sharing || '', options: [
        { value: '', label: 'shared if a management API lists the nodes' },
        { value: 'shared', label: 'shared by all nodes' }, { value: 'separate', label: 'separate on each node' }] },
      { name: 'tls', label: 'Connections to the nodes', type: 'select', at: ['body.tls', 'body.tls.insecure'], options: [{ value: '', label: 'plain TCP' }, { value: 'tls', label: 'TLS' }, { value: 'any', label: 'TLS with any certificate: not safe' }],
        value: !was.tls ? '' : was.tls.insecure ? 'any' : 'tls' },
      { name: 'ca', label: 'CA of the nodes', at: 'body.tls.ca', value: was.tls?.ca, placeholder: 'file:/etc/turnout/ca.pem', when: v => v.tls === 'tls', hint: 'Empty: those of the system' },
      { name: 'server_name', label: 'Name in their certificates', at: 'body.tls.server_name', value: was.tls?.server_name, when: tls, hint: 'Empty: the host of their address' },
      { name: 'cert', label: 'Client certificate of the gateways', at: 'body.tls.cert', value: was.tls?.cert, when: tls,
        placeholder: 'file:/etc/turnout/gateway.crt',
        hint: 'Empty: none. A broker that takes identities from certificates gives every client the rights of this one' },
      { name: 'key', label: 'Its private key', at: 'body.tls.key', value: was.tls?.key, when: v => tls(v) && v.cert !== '',
        placeholder: 'file:/etc/turnout/gateway.key', required: true },
      { name: 'hand_over', label: 'Keep TLS connections when a gateway is upgraded', type: 'checkbox', when: tls,
        at: 'body.tls.hand_over', value: was.tls?.hand_over,
        hint: 'Applies to new connections. After the handshake they use Turnout’s TLS record layer instead of Go’s' },
      ...old ? numbers.map(n => ({ ...n, type: 'number', value: was[n.name] })) : [],
      old ? { name: 'standby', label: 'Standby, if no node answers', type: 'select', options: [{ value: '', label: 'none' }, ...others.filter(n => n !== old.name)], value: was.standby || '' } : null,
      old ? { name: 'standby_without_quorum', label: 'Switch also without a quorum', type: 'checkbox', when: v => Boolean(v.standby),
        value: Boolean(was.standby_without_quorum), hint: 'In a partition, both clusters may then serve devices' } : null,
      old ? { name: 'carry_sessions', label: 'Sessions follow devices that leave', type: 'checkbox',
        value: Boolean(was.carry_sessions), hint: 'Subscriptions, queued messages and retained messages' } : null,
      old ? { name: 'device_subscriptions', label: 'Subscriptions of devices, if no gateway has seen them', type: 'textarea', rows: 3,
        value: (was.device_subscriptions || []).join('\n'), hint: 'One a line: devices/{key}/cmd, or all/# qos=0' } : null,
      ...old ? listLimitFields(was.device_limits, false) : [],
    ].filter(Boolean),
    async check(v, signal) {
      recognised = ''
      const { driver, findings } = await call('POST', url`/v1/clusters/${name(v)}/check`, { body: spec(v), signal, seconds: scanSeconds })
      recognised = driver
      if (findings.some(f => f.wrong)) throw { message: 'The cluster cannot work with these settings', errors: findings }
      return findings.length ? { message: 'Something does not work yet', errors: findings } : null
    },
    request: v => ({ method: 'PUT', path: url`/v1/clusters/${name(v)}`, body: spec(v), create: !old, version: old?.version }),
    submit: v => done(name(v)),
  })
}

const numbers = [
  { name: 'connects_per_second', label: 'Connects a second, at most', hint: 'Empty: no limit' },
  { name: 'capacity', label: 'Capacity, in devices', hint: 'An alarm is raised at 80 %. Nothing is refused' },
  { name: 'max_devices', label: 'Records, at most', hint: 'Empty: no limit. More devices are served, but not recorded' },
  { name: 'weight', label: 'Weight', hint: 'Its share of devices without a record, beside the other clusters' },
]

// addresses reads lines like w1=10.0.0.1:1883.
function addresses(text) {
  const found = {}
  for (const line of text.split('\n').map(l => l.trim()).filter(Boolean)) {
    const cut = line.lastIndexOf('=')
    if (cut < 1) throw { message: 'An address cannot be read', errors: [{ location: 'body.addresses', message: `${line} must have the form name=host:port` }] }
    found[line.slice(0, cut)] = line.slice(cut + 1)
  }
  return found
}
