// Rules: which devices belong to which cluster, before anybody has seen them. The first rule that matches counts, so their order matters.
import { h, replace } from '../dom.js'
import { can, url } from '../api.js'
import { count } from '../format.js'
import { act, ask, form } from '../form.js'
import { follow } from '../live.js'
import { assess } from '../review.js'
import { button, head, notice, section, status } from '../ui.js'
import { describeLimits, listLimitFields, readLimits } from './limits.js'

const conditions = [
  ['client_id', 'Client ID', 'pump-*'], ['username', 'User name'], ['key', 'Device key'], ['source', 'Network or address', '10.20.0.0/16'], ['listener', 'Listener'],
  ['server_name', 'Server name in the TLS handshake'], ['certificate_cn', 'Name in the certificate'],
]

export async function open(page) {
  const list = h('ol', { class: 'rules' }), said = h('p', { class: 'hidden', role: 'status' }), found = h('div', { role: 'status' })
  page.element.append(head('Rules', { note: 'The first rule that matches a device chooses its cluster. An operator’s assignment counts more.', actions: [button('Add rule', () => edit(null), { role: 'admin', kind: 'primary' })] }),
    list, said, section('Which rule would a device match?', form({ action: 'Find out', row: true, submit: test, fields: [
      { name: 'client_id', label: 'Client ID', at: 'query.client_id', required: true }, { name: 'username', label: 'User name', at: 'query.username' },
      { name: 'source', label: 'Address of the device', at: 'query.source', placeholder: '10.20.0.7' }, { name: 'listener', label: 'Listener', at: 'query.listener' },
    ] }), found))
  let rules = []

  async function load() {
    const { items } = await page.get('/v1/rules')
    if (list.querySelector('.moving')) return
    rules = items
    const focused = document.activeElement?.closest('.rules li')?.dataset.name
    replace(list, rules.length ? rules.map(row) : h('p', { class: 'muted empty' }, 'There is no rule. Devices go where they are recorded, and the policy decides about unknown ones.'))
    if (focused) [...list.children].find(li => li.dataset.name === focused)?.querySelector('.handle')?.focus()
  }

  function row(rule, i) {
    return h('li', { 'data-name': rule.name },
      can('admin') ? h('button', { type: 'button', class: 'handle', 'aria-label': `Move ${rule.name}, ${i + 1} of ${rules.length}, with the arrow keys or the mouse`, onkeydown: key, onpointerdown: grab }, '⠿') : null,
      h('div', { class: 'grow' }, h('b', rule.name), h('div', { class: 'muted' }, inWords(rule.match)),
        rule.device_limits && h('div', { class: 'muted' }, `Device limits: ${describeLimits(rule.device_limits)}`)), h('div', target(rule)),
      h('div', { class: 'actions' }, button('Change', () => edit(rule), { role: 'admin', label: `Change ${rule.name}` }), button('Remove', () => remove(rule), { role: 'admin', label: `Remove ${rule.name}` })))
  }

  // place gives a rule another place, from 0.
  async function place(name, to) {
    const rule = rules.find(r => r.name === name)
    if (to < 0 || to >= rules.length || rules[to] === rule) return
    await act({
      title: `Move ${name} to position ${to + 1}`, action: 'Move', examine: assessRule,
      request: () => ({ method: 'PUT', path: url`/v1/rules/${name}`, query: { position: to + 1 }, body: rule, version: rule.version }),
      async submit() {
        await load()
        said.textContent = `${name} is now ${to + 1} of ${rules.length}`
      },
    })
    await load() // a rule that was dragged returns if nothing was changed
  }

  function key(event) {
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key]
    if (!step) return
    event.preventDefault()
    const name = event.target.closest('li').dataset.name
    place(name, rules.findIndex(r => r.name === name) + step)
  }

  // grab lets a rule follow the pointer until that is released.
  function grab(event) {
    const handle = event.target, li = handle.closest('li')
    handle.setPointerCapture(event.pointerId)
    li.classList.add('moving')
    const move = e => {
      const over = [...list.children].find(other => other !== li && e.clientY > other.getBoundingClientRect().top && e.clientY < other.getBoundingClientRect().bottom)
      if (!over) return
      // The others move, one after the other, so that the pointer keeps its element.
      const rest = [...list.children], from = rest.indexOf(li), to = rest.indexOf(over)
      for (let i = from; i < to; i++) list.insertBefore(li.nextElementSibling, li)
      for (let i = from; i > to; i--) list.insertBefore(li.previousElementSibling, li.nextSibling)
    }
    const end = () => {
      handle.removeEventListener('pointermove', move)
      li.classList.remove('moving')
      place(li.dataset.name, [...list.children].indexOf(li))
    }
    handle.addEventListener('pointermove', move)
    handle.addEventListener('lostpointercapture', end, { once: true })
  }

  async function edit(old) {
    const { items: clusters } = await page.get('/v1/clusters')
    const rule = v => ({
      match: Object.fromEntries([...conditions.map(c => c[0]), 'protocol'].map(name => [name, v[name]]).filter(([, value]) => value)),
      action: v.action, cluster: v.action === 'cluster' ? v.cluster : undefined, node: v.action === 'cluster' && v.node ? v.node : undefined,
      device_limits: readLimits(v),
    })
    ask({
      title: old ? `Change ${old.name}` : 'Add a rule', action: old ? 'Save' : 'Add', text: 'A device must have all the values that you give. * stands for any text, and /…/ is a regular expression.',
      fields: [
        old ? null : { name: 'name', label: 'Name of the rule', at: ['path.rule', 'body.name', 'body.items.name'], required: true, hint: 'Lower-case letters, digits and hyphens' },
        ...conditions.map(([name, label, placeholder]) => ({ name, label, placeholder, at: `body.match.${name}`, value: old?.match?.[name] })),
        { name: 'protocol', label: 'Version of MQTT', type: 'select', at: 'body.match.protocol', options: [{ value: '', label: 'any' }, '3.1', '3.1.1', '5.0'], value: old?.match?.protocol || '' },
        { name: 'action', label: 'These devices', type: 'select', options: [{ value: 'cluster', label: 'belong to a cluster' }, { value: 'refuse', label: 'are refused' }, { value: 'continue', label: 'are left alone: no later rule applies' }], value: old?.action || 'cluster' },
        { name: 'cluster', label: 'Cluster', type: 'select', options: clusters.map(c => c.name), value: old?.cluster || clusters[0]?.name, when: v => v.action === 'cluster' },
        { name: 'node', label: 'Node', value: old?.node, when: v => v.action === 'cluster', hint: 'Empty: any node of the cluster' },
        ...listLimitFields(old?.device_limits, true),
      ].filter(Boolean),
      request: v => ({ method: 'PUT', path: url`/v1/rules/${old?.name || v.name}`, body: rule(v), version: old?.version, create: !old }),
      examine: assessRule,
      async submit(v) {
        const name = old?.name || v.name
        const counted = await page.get(url`/v1/rules/${name}/effect`, { consistency: 'strong' })
          .then(describeCounts, () => 'Its devices could not be counted.') // the rule is stored either way
        notice(`${name} is ${old ? 'changed' : 'added'}. ${counted}`)
        await load()
      },
    })
  }

  function remove(rule) {
    ask({
      title: `Remove ${rule.name}`, action: 'Remove', kind: 'danger',
      text: 'Its devices follow the next rule that matches them. Without one, they go to the cluster in their record.',
      request: () => ({ method: 'DELETE', path: url`/v1/rules/${rule.name}`, version: rule.version }),
      async submit() {
        notice(`${rule.name} is removed`)
        await load()
      },
    })
  }

  async function test(v) {
    const route = await page.get('/v1/devices/-/route', v)
    for (const li of list.children) li.classList.toggle('match', li.dataset.name === route.rule)
    replace(found, h('p', route.rule ? status(route.verdict === 'refuse' ? 'bad' : 'ok', `${route.rule} matches`) : status('off', 'No rule matches')), h('p', route.steps.filter(s => !s.startsWith('Try ')).join(' ')),
      h('ul', (route.skipped_rules || []).map(s => h('li', { class: 'muted' }, `${s.name}: ${s.unknown ? `may match, depending on the ${s.fact}` : `another ${s.fact}`}`))))
  }

  follow({ type: 'change' }, page.soon(load))
  await page.every(30, load)
}

// assessRule is the dry run of a rule. The gateway refuses a rule that would not do what it seems to, and force overrides that as it does a blocking
// finding. A pattern can match more devices than its author thinks, so the person confirms any that change place.
async function assessRule(request, signal) {
  try {
    const outcome = await assess(request, signal)
    return { ...outcome, confirm: Boolean(outcome.assessment?.relocations) }
  } catch (error) {
    if (error.code !== 'rule_hidden') throw error
    const outcome = await assess({ ...request, query: { ...request.query, force: true } }, signal)
    outcome.assessment?.findings.unshift(...error.errors.map(e => (
      { kind: error.code, severity: 'warning', blocks: true, count: 1, message: e.message, remedy: 'change the rule or the order' })))
    return outcome
  }
}

// describeCounts says which recorded devices a stored rule affects.
function describeCounts(e) {
  const maybe = e.uncertain ? `, and maybe ${count(e.uncertain, 'other')}` : ''
  const exempt = count(e.assigned, 'assigned, pinned or blocked device')
  return `It affects ${count(e.affected, 'recorded device')}${maybe}. It will not affect ${exempt}.`
}

function inWords(match) {
  const parts = [...conditions, ['protocol', 'MQTT']].filter(([name]) => match?.[name]).map(([name, label]) => `${label} ${match[name]}`)
  return parts.join(', ') || 'every device'
}

function target(rule) {
  if (rule.action === 'refuse') return status('bad', 'refused')
  if (rule.action === 'continue') return status('off', 'left alone')
  return `→ ${rule.cluster}${rule.node ? ', ' + rule.node : ''}`
}
