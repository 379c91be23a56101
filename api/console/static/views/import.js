// Import: a list of devices in a file. First it is seen what the list would do, then it is applied.
import { h, replace } from '../dom.js'
import { can, get } from '../api.js'
import { form } from '../form.js'
import { bytes, count, number } from '../format.js'
import { dryRun, isUnanswered, outcomeOf, showUnknown } from '../review.js'
import { facts, head, notice, problem, section, status, table } from '../ui.js'

/** @param {{line: number, value?: string, message: string}[]} [warnings] */
function listWarnings(warnings = []) {
  return warnings.map(w => h('p', status('warn', `Line ${number(w.line)}, “${w.value}”: ${w.message}`)))
}

export async function open(page) {
  const input = h('input', { type: 'file', id: 'file', class: 'hidden', accept: '.csv,.tsv,.xlsx,.txt,.ndjson,.jsonl,.json', onchange: () => take(input.files[0]) })
  const drop = h('div', { class: 'drop', ondragover: e => { e.preventDefault(); drop.classList.add('over') }, ondragleave: () => drop.classList.remove('over'),
    ondrop: e => { e.preventDefault(); drop.classList.remove('over'); take(e.dataTransfer.files[0]) } }, input, h('label', { for: 'file', class: 'button' }, 'Choose a file'), h('span', { class: 'muted' }, 'or drop it here'))
  const result = h('div', { class: 'page', 'aria-live': 'polite' })
  const clusters = (await get('/v1/clusters', {}, { signal: page.signal })).items.map(c => c.name)
  let chosen = null, latest = 0 // the file, and the number of the request whose answer counts
  const options = form({ row: true, action: 'Check again', kind: '', submit: () => take(chosen), fields: [
    { name: 'key_column', label: 'Key column', placeholder: 'detected' },
    { name: 'cluster', label: 'Cluster for rows without one', type: 'select',
      options: [{ value: '', label: 'none' }, ...clusters] },
    { name: 'sheet', label: 'Sheet of a workbook', placeholder: 'the only one' },
  ] })
  options.hidden = true
  options.addEventListener('input', () => { // the preview was for other options
    latest++
    replace(result)
  })
  page.element.append(head('Import', { note: 'Assign, pin or block many devices with a list.' }), can('operate') ? drop : h('p', status('off', 'Your token may not change devices.')),
    options, result,
    section('What the file has', h('p', 'A table as CSV or .xlsx, or JSON, also as AWS IoT, Azure IoT Hub and EMQX export it. ' +
      'Only the device keys are needed; an empty value keeps what is stored.'),
      h('pre', 'key,cluster,pin,pin_strict,blocked\npump-10,west,w1,true,\npump-11,east,,,\npump-12,,,,true')))

  async function take(file) {
    if (!file) return
    chosen = file
    options.hidden = false
    replace(result, h('p', status('busy', `Looking at ${file.name}, ${bytes(file.size)}`)))
    // The gateway detects the format. It assesses a list with problems only if it may skip their rows.
    const mine = ++latest, query = { ...options.values(), skip_rejected: true }
    const request = { method: 'POST', path: '/v1/devices:import', text: file, type: 'application/octet-stream', query }
    try {
      const found = await dryRun(request, page.signal)
      if (mine === latest) preview(file, request, found)
    } catch (error) {
      if (error.name !== 'AbortError' && mine === latest) replace(result, isUnanswered(error) ? showUnknown(error.message) : problem(error))
    }
  }

  // preview says what the list would do, and offers to do it.
  function preview(file, request, found) {
    const effect = found.changes || {}, wrong = (found.problems?.length || 0) + (found.more_problems || 0)
    const useful = (effect.new || 0) + (effect.moved || 0) + (effect.changed || 0)
    replace(result, section(file.name,
      wrong ? h('p', status('warn', `${count(wrong, 'problem')} in the list`)) : null,
      listWarnings(found.warnings),
      facts([['New devices', number(effect.new || 0)], ['To another cluster', number(effect.moved || 0)], ['Other changes', number(effect.changed || 0)], ['As they are', number(effect.unchanged || 0)],
        ['Rows left out', found.rejected ? number(found.rejected) : null], ['Encoding', found.encoding]]),
      wrong ? table('Problems', [{ name: 'Line', cell: p => number(p.line) }, { name: 'Column', cell: p => p.column || '–' }, { name: 'Value', kind: 'text', cell: p => p.value || '–' }, { name: 'Problem', kind: 'text', cell: p => p.message }], found.problems) : null,
      found.more_problems ? h('p', { class: 'muted' }, `And ${count(found.more_problems, 'other problem')}.`) : null,
      useful ? form({
        action: wrong ? 'Import the other rows' : `Import ${count(useful, 'device')}`, outcome: outcomeOf(found),
        request: () => ({ ...request, query: { ...request.query, skip_rejected: wrong > 0 }, signal: page.signal }),
        submit(_, done) {
          replace(result, h('p', status('ok', `${count(done.accepted, 'line')} imported`)), listWarnings(done.warnings))
          notice('The import is complete')
        },
        describe: ({ body }) => body?.import?.accepted && `Lines up to ${number(body.import.last_committed_line)} are imported. Import the whole file again.`,
      }) : h('p', status('off', 'There is nothing to import.'))))
  }
}
