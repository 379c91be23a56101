// Settings: what holds for all clusters and gateways. A backup has all of it.
import { h, replace } from '../dom.js'
import { send } from '../api.js'
import { count, number, span } from '../format.js'
import { act, ask } from '../form.js'
import { follow } from '../live.js'
import { at, button, facts, head, notice, section, status } from '../ui.js'
import { showTokens } from './newtoken.js'
import { showRebalanceSettings } from './rebalance.js'

const fallbacks = [{ value: 'refuse', label: 'are refused' }, { value: 'cluster', label: 'go to one cluster' }, { value: 'weighted', label: 'are spread by the weights of the clusters' },
  { value: 'least_loaded', label: 'go to the cluster with the fewest connections for its weight' }]
const policies = [...fallbacks, { value: 'ask', label: 'go where your registry says' }]
const otherTopics = [...fallbacks.slice(0, 2), { value: 'all', label: 'go to all clusters' }]
const later = { value: 'later', label: 'are refused for now and try again' }

export async function open(page) {
  const unknown = h('div'), closing = h('div'), expiry = h('div'), identity = h('div'), topics = h('div'), rebalance = h('div')
  const save = button('Save a backup', backup, { role: 'admin' })
  page.element.append(head('Settings', { note: 'They are the same on all gateways.' }), h('div', { class: 'columns' },
    section('Devices without a record', unknown), section('Ending connections', closing), section('Devices that are gone', expiry), section('Device key', identity),
    section('Messages of applications', topics), section('Rebalancing gateways', rebalance), showTokens(),
    save && section('Backup', h('p', 'Devices, clusters, rules and settings in one file. Keep it like a password. ', h('code', 'turnout snapshot restore'), ' takes it back.'), save)))

  async function load() {
    const [policy, settings] = await Promise.all([page.get('/v1/policy'), page.get('/v1/settings')])
    const { closing: c, expiry: e } = settings
    replace(unknown, facts([
      ['They', word(policies, policy.policy)], ['Cluster', policy.cluster && h('a', { href: at`/clusters/${policy.cluster}` }, policy.cluster)], ['Registry', policy.url],
      ['No answer', policy.url && `they ${word([...fallbacks, later], policy.fallback)}, after ${span((policy.timeout_ms || 2000) / 1000)}`],
    ]), button('Change', () => changePolicy(policy), { role: 'admin', label: 'Change the policy' }))
    replace(closing, c.stopped ? h('p', status('warn', 'Stopped: devices that were moved or blocked stay connected')) : null,
      facts([['At most', `${number(c.per_second)} a second, after a move, a block or a drain`]]),
      h('div', { class: 'actions' }, button('Change', () => changeRate(c, settings.version), { role: 'admin', label: 'Change the rate' }),
        button(c.stopped ? 'Resume' : 'Stop', () => stop(!c.stopped), { role: 'admin', label: c.stopped ? 'Resume ending connections' : 'Stop ending connections' })))
    replace(expiry, facts([['Forgotten', e.never ? 'never' : `after ${count(e.days, 'day')} without a connection, unless an operator assigned, pinned or blocked them`], ['At most', e.never ? null : `${number(e.per_day)} a day`]]),
      button('Change', () => changeExpiry(e, settings.version), { role: 'admin', label: 'Change the expiry' }))
    const { device_topics: templates, other_topics: other } = settings.topics
    replace(topics, facts([
      ['Device topics', templates.map(template => h('div', h('code', template)))],
      ['Other topics', other.cluster ? `go to ${other.cluster}` : word(otherTopics, other.policy)],
    ]), button('Change', () => changeTopics(settings), { role: 'admin', label: 'Change the topics' }))
    replace(rebalance, settings.rebalance && showRebalanceSettings(settings, load))
    replace(identity, facts([['Made of', h('code', settings.identity)]]), h('p', { class: 'muted' }, 'Another key makes all devices unknown, so only the command line changes it.'))
  }

  async function changePolicy(old) {
    const { items } = await page.get('/v1/clusters'), asks = v => v.policy === 'ask'
    ask({
      title: 'Devices without a record', text: 'Rules come first: this is for devices that no rule matches.', action: 'Change',
      fields: [
        { name: 'policy', label: 'They', type: 'select', options: policies, value: old.policy },
        { name: 'url', label: 'URL of the registry', value: old.url, placeholder: 'https://registry.example.com/turnout', required: true, when: asks },
        { name: 'fallback', label: 'If it does not answer, they', type: 'select', options: [later, ...fallbacks], value: old.fallback || 'later', when: asks },
        { name: 'cluster', label: 'Cluster', type: 'select', options: items.map(c => c.name), value: old.cluster || items[0]?.name, when: v => (asks(v) ? v.fallback : v.policy) === 'cluster' },
        { name: 'timeout_ms', label: 'Wait for it, in milliseconds', type: 'number', value: old.timeout_ms || 2000, when: asks },
      ],
      request: v => ({ method: 'PUT', path: '/v1/policy', body: { ...v, timeout_ms: v.timeout_ms || undefined }, version: old.version }),
      submit: () => finish('The policy is changed'),
    })
  }

  async function changeTopics({ topics: old, version }) {
    const names = (await page.get('/v1/clusters')).items.map(c => c.name)
    ask({
      title: 'Messages of applications', action: 'Change',
      fields: [
        { name: 'device_topics', label: 'Device topics', type: 'textarea', rows: 3,
          value: old.default ? '' : old.device_topics.join('\n'),
          hint: 'One a line, with {key} for the device key. Empty: devices/{key}/# and the command topics' },
        { name: 'policy', label: 'Other topics', type: 'select', options: otherTopics, value: old.other_topics.policy },
        { name: 'cluster', label: 'Cluster', type: 'select', options: names,
          value: old.other_topics.cluster || names[0], when: v => v.policy === 'cluster' },
      ],
      request: ({ device_topics: text, ...other }) => patch({
        device_topics: text.split('\n').map(line => line.trim()).filter(Boolean), other_topics: other,
      }, version),
      submit: () => finish('The topics are changed'),
    })
  }

  function changeRate(old, version) {
    ask({
      title: 'Ending connections', text: 'Devices connect again at once, so this is also how many come back in a second.', action: 'Change',
      fields: [{ name: 'per_second', label: 'Connections to end each second', type: 'number', value: old.per_second, at: 'body.closing.per_second', required: true }],
      request: v => patch({ closing: v }, version),
      submit: () => finish('The rate is changed'),
    })
  }

  const stop = stopped => act({
    title: stopped ? 'Stop ending connections' : 'Resume ending connections', action: stopped ? 'Stop' : 'Resume',
    request: () => patch({ closing: { stopped } }),
    submit: () => finish(stopped ? 'No connection is ended' : 'Connections are ended again'),
  })

  function changeExpiry(old, version) {
    const ends = v => !v.never
    ask({
      title: 'Devices that are gone', action: 'Change',
      fields: [
        { name: 'never', label: 'Never forget a device', type: 'checkbox', value: old.never, at: 'body.expiry.never' },
        { name: 'days', label: 'Days without a connection', type: 'number', value: old.days, at: 'body.expiry.days', required: true, when: ends },
        { name: 'per_day', label: 'Devices to forget in a day, at most', type: 'number', value: old.per_day, at: 'body.expiry.per_day', required: true, when: ends },
      ],
      request: v => patch({ expiry: v }, version),
      submit: () => finish('The expiry is changed'),
    })
  }

  async function finish(text) {
    notice(text)
    await load()
  }

  // backup has the browser save the file once it is complete.
  async function backup() {
    save.disabled = true
    notice('The gateway writes the backup', 'busy')
    try {
      const file = URL.createObjectURL(await (await send('GET', '/v1/snapshot', { signal: page.signal })).blob())
      h('a', { href: file, download: `turnout-${new Date().toISOString().slice(0, 16).replace(':', '')}.backup` }).click()
      setTimeout(() => URL.revokeObjectURL(file), 60_000)
    } catch (error) {
      if (error.name !== 'AbortError') notice('No backup was saved: ' + error.message, 'bad')
    }
    save.disabled = false
  }

  follow({ type: 'change' }, page.soon(load))
  await page.every(30, load)
}

const patch = (body, version) => ({ method: 'PATCH', path: '/v1/settings', body, version })
const word = (options, value) => options.find(o => o.value === value)?.label || value
