// Gateways: are they all well, and how busy is each?
import { h, replace } from '../dom.js'
import { call, url } from '../api.js'
import { chart } from '../chart.js'
import { selectTimeRange } from '../controls.js'
import { count, day, number, span } from '../format.js'
import { ask } from '../form.js'
import { follow } from '../live.js'
import { keepLargest, sumLines, toRates } from '../series.js'
import { button, head, notice, partial, section, status, table } from '../ui.js'
import { gatewayState } from '../words.js'
import { watchBalance } from './rebalance.js'

const soon = 14 // days before a certificate ends

export async function open(page) {
  const list = h('div'), certificates = h('div'), range = selectTimeRange(page), balance = watchBalance(page)
  const sessions = chart({ label: 'Devices connected, by gateway', kind: 'area', unit: 'devices' })
  const cpu = chart({ label: 'Processor cores in use, by gateway', unit: 'cores' })
  page.element.append(head('Gateways', { note: 'Each has a copy of all tables and serves devices by itself.', actions: [range.element] }), list,
    h('div', { class: 'columns' }, sessions.element, cpu.element), balance.element, section('Certificates', certificates))

  async function load() {
    const since = range.value
    const [gateways, counts, series, used] = await Promise.all([
      page.get('/v1/gateways'), page.get('/v1/sessions:count'),
      page.get('/v1/series', { by: 'gateway', series: 'sessions,messages,cpu,lag', since, clusters: 1 }), page.get('/v1/certificates'),
    ])
    if (since !== range.value) return
    const sumOf = (g, name) => sumLines(series.items.filter(s => s.name === name && s.gateway === g.id))
    const isWell = g => gatewayState(g)[0] === 'ok'
    gateways.items.sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
    const through = Object.fromEntries(counts.gateways.map(g => [g.id, g.sessions]))
    const lag = Object.fromEntries(series.items.filter(s => s.name === 'lag').map(s => [s.gateway, s.values.findLast(v => v !== null)]))
    const names = Object.fromEntries(gateways.items.map(g => [g.id, g.name]))
    const warning = gateways.items.find(g => g.warning)?.warning
    replace(list, warning ? h('p', status('warn', warning)) : null, table('Gateways', [
      { name: 'Gateway', cell: g => [h('b', g.name), g.self ? h('span', { class: 'muted' }, ' this one') : null] },
      { name: 'State', cell: g => status(...gatewayState(g)) },
      { name: 'Role', cell: g => (g.leader ? 'leader' : { voter: 'voter', nonvoter: 'no vote' }[g.role] || 'not a member') + (g.zone ? `, zone ${g.zone}` : '') },
      { name: 'Connected', kind: 'number', cell: g => g.id in through ? count(through[g.id], 'device') : '–' },
      { name: 'Messages/s', kind: 'number wide', cell: g => number(toRates(sumOf(g, 'messages'), series.step_seconds).at(-1)) },
      { name: 'Behind by', kind: 'number', cell: g => lag[g.id] === undefined ? '–' : count(lag[g.id], 'entry', 'entries') },
      { name: 'Certificate', kind: 'wide', cell: g => expiry(used.items.find(c => c.gateway === g.id)) },
      { name: 'Release', cell: g => g.release || '–' },
      { name: '', kind: 'do', cell: g => g.liveness === 'alive' && !g.draining ? button('Drain', () => drain(g, describeDrainCost(g, gateways.items, counts)), { role: 'operate', label: `Drain ${g.name}` })
        : g.draining ? null : button('Remove', () => remove(g), { role: 'admin', label: `Remove ${g.name}` }) },
    ], gateways.items.toSorted((a, b) => isWell(a) - isWell(b))), partial(counts, names))
    const start = Date.parse(series.start), step = series.step_seconds
    const by = name => keepLargest(gateways.items.map(g => ({ name: g.name, values: sumOf(g, name) })), 'gateways')
    sessions.update({ start, step, series: by('sessions') })
    cpu.update({ start, step, series: by('cpu') })
    replace(certificates, table('Certificates', [
      { name: 'Expires', cell: expiry }, { name: 'Gateway', cell: c => c.gateway_name || c.gateway }, { name: 'Use', cell: c => c.use },
      { name: 'File', kind: 'text', cell: c => c.file || '–' }, { name: 'Subject', kind: 'text', cell: c => c.subject || '–' },
    ], used.items, 'The gateways use no certificates: devices, browsers and other gateways connect without TLS.'))
  }

  function drain(gateway, warning) {
    ask({
      title: `Drain ${gateway.name}`, action: 'Drain', kind: 'danger',
      text: ['It takes no new devices, ends its connections little by little, and stops. Its devices connect again through the other gateways.',
        warning ? h('p', { class: 'problem' }, status('bad', warning)) : null],
      async check() { // another gateway may have stopped since the page was drawn
        const counts = await page.get('/v1/sessions:count'), { items } = await page.get('/v1/gateways')
        const now = describeDrainCost(gateway, items, counts)
        return now === warning ? null : now
      },
      async submit() {
        await call('POST', url`/v1/gateways/${gateway.id}/drain`)
        notice(`${gateway.name} drains`)
        await load()
      },
    })
  }

  function remove(gateway) {
    ask({
      title: `Remove ${gateway.name}`, text: 'It is no longer a member of the installation. Do this when it is gone for good.', action: 'Remove', kind: 'danger',
      async submit() {
        await call('DELETE', url`/v1/gateways/${gateway.id}`)
        notice(`${gateway.name} is removed`)
        await load()
      },
    })
  }

  follow({ type: 'gateway,alarm' }, page.soon(load))
  await Promise.all([page.every(10, load), page.every(5, balance.load)])
}

// describeDrainCost says what the cluster loses without a gateway, as DrainWarning in api/client does.
function describeDrainCost(gateway, all, counts) {
  const runs = g => g.liveness === 'alive' && !g.draining && !counts.missing?.includes(g.id)
  const others = all.filter(g => g.id !== gateway.id && runs(g))
  const [voters, left] = [all, others].map(list => list.filter(g => g.role === 'voter').length)
  if (others.length === 0) return 'No other gateway runs. All devices will be offline.'
  if (gateway.role !== 'voter' || 2 * left > voters) return null
  return `This costs the quorum: only ${left} of ${voters} voters will run. Nothing can be changed until voters return.`
}

// expiry says when a certificate ends, with a warning if that is near.
function expiry(certificate) {
  if (!certificate) return '–'
  const left = (new Date(certificate.not_after) - Date.now()) / 1000
  if (left < 0) return status('bad', 'expired ' + day(certificate.not_after))
  return status(left < soon * 86400 ? 'warn' : 'ok', `${day(certificate.not_after)}, in ${span(left)}`)
}
