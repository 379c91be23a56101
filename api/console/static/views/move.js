// One move: how far it is, and who has not arrived.
import { h, replace } from '../dom.js'
import { url } from '../api.js'
import { number, span, time } from '../format.js'
import { act, ask } from '../form.js'
import { at, button, deviceLink, facts, head, notice, section, status, table } from '../ui.js'
import { bar, forceField, moveState, title } from './moves.js'

// forceAdvice ends the reason of a move that waits for an application.
const forceAdvice = 'resume with --force'

export async function open(page, { move: id }) {
  const here = url`/v1/moves/${id}`
  const first = await page.get(here)
  const state = h('div', { class: 'summary' }), progress = h('div'), actions = h('div', { class: 'actions' }), numbers = h('div'), missing = h('div')
  const sessions = h('div')
  page.element.append(head(title(first), { note: h('a', { href: at`/moves` }, 'All moves') }), state, progress, actions, section('Devices', numbers), sessions, missing)

  async function load() {
    const m = await page.get(here), p = m.progress
    const late = p.missing ? await page.get(here + '/missing') : { items: [] }
    replace(state, status(...moveState(m)), h('span', m.reason?.replace(forceAdvice, 'resume with force') || (p.remaining_seconds ? `about ${span(p.remaining_seconds)} to go` : '')))
    replace(progress, bar(m))
    replace(numbers, facts([
      ['Chosen', number(p.total)], ['Moved', number(p.moved)], ['Connected', number(p.live)], ['Arrived', `${number(p.arrived)} of ${number(p.live)}`], ['Not arrived', number(p.missing)],
      ['Expected', p.pending ? `${number(p.pending)} have yet to connect to their new home` : null],
      ['Sent elsewhere', p.diverted ? `${number(p.diverted)}, by a rule or an operator` : null],
      ['Left alone', p.stayed ? `${number(p.stayed)}: held by a rule, changed, or their former home is gone` : null],
      ['Skipped', p.skipped ? `${number(p.skipped)}, because somebody changed them meanwhile` : null], ['Returned', p.reverted ? number(p.reverted) : null],
      ['Rate', `${number(m.rate || 100)} a second`], ['Only at', m.window && `${m.window} UTC`], ['Started', time(m.started)], ['Ended', m.ended && time(m.ended)], ['By', m.by],
    ]))
    replace(sessions, m.sessions ? showSessions(m.sessions) : null)
    replace(missing, late.items.length ? section('Not arrived', table('Devices that have not arrived', [
      { name: 'Device', cell: d => deviceLink(d.key) }, { name: 'Why', kind: 'text', cell: d => d.last || 'it did not connect again' },
    ], late.items), late.more ? h('p', { class: 'muted' }, 'There are more.') : null) : null)
    const runs = ['running', 'waiting'].includes(m.state), halted = ['paused', 'stopped'].includes(m.state)
    replace(actions,
      runs ? button('Pause', () => act(change('pause', 'Pause', 'Paused')), { role: 'operate' }) : null, halted ? button('Resume', () => act(resume), { role: 'operate', kind: 'primary' }) : null,
      !halted && m.reason?.endsWith(forceAdvice) ? button('Resume', () => ask(resume), { role: 'operate' }) : null,
      runs || halted ? button('Cancel', () => ask(cancel), { role: 'operate' }) : null,
      (p.moved || p.unconfirmed) && !m.state.startsWith('revert') && !(halted && m.reverting) ? button('Revert', () => ask(revert), { role: 'operate' }) : null)
  }

  // change returns the options of a dialog for an action of the API.
  function change(action, label, done) {
    return { title: `${label} this move`, action: label, request: ({ force }) => ({ method: 'POST', path: `${here}/${action}`, query: { force } }), submit() {
      notice(done)
      return load()
    } }
  }

  const forcible = { fields: [forceField], early: true }
  const resume = { ...change('resume', 'Resume', 'The move goes on'), ...forcible, title: 'Resume this move' }
  const revert = { ...change('revert', 'Revert', 'The devices return'), ...forcible, kind: 'danger',
    text: 'All devices of this move return, except those that somebody has changed since.' }
  const cancel = { ...change('cancel', 'Cancel', 'Cancelled'), action: 'Cancel the move', cancelLabel: 'Keep the move', kind: 'danger',
    text: 'Devices that have moved stay where they are.' }

  await page.every(1.5, load)
}

/**
 * showSessions says what became of the sessions and retained messages of the devices.
 * @param {{carried: number, waiting: number, not_carried: number,
 *   reasons?: {about: string, detail: string, devices: number}[]}} counts
 */
function showSessions({ carried, waiting, not_carried: notCarried, reasons }) {
  const about = { waiting: 'Waiting', not_carried: 'Not carried', retained: 'Retained messages' }
  return section('Sessions',
    facts([['Carried', number(carried)], ['Waiting', number(waiting)], ['Not carried', number(notCarried)]]),
    reasons ? table('Reasons', [
      { name: 'About', cell: r => about[r.about] }, { name: 'Devices', kind: 'number', cell: r => number(r.devices) },
      { name: 'Why', kind: 'text', cell: r => r.detail },
    ], reasons) : null)
}
