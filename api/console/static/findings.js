// How the console shows an assessment (which devices change place, and what would be lost), and which findings are new.
import { h } from './dom.js'
import { count, number } from './format.js'
import { deviceLink, sentence, status } from './ui.js'

/**
 * @typedef {{kind: string, severity: string, blocks?: boolean, count: number, unit: string, message: string,
 *   examples?: string[], remedy: string}} Finding
 * @typedef {{from: string, to: string, devices: number}} Relocation
 * @typedef {{relocations?: Relocation[], findings: Finding[]}} Assessment
 */

/** @param {Relocation[]} [relocations] */
export function showRelocations(relocations = []) {
  const describe = (/** @type {Relocation} */ r) => `${count(r.devices, 'device')} would go ` +
    (r.from === r.to ? `to another node of ${r.to}.` : `from ${r.from} to ${r.to}.`)
  return relocations.length ? h('ul', { 'aria-label': 'Devices that change brokers' }, relocations.map(r => h('li', describe(r)))) : null
}

/**
 * Reports whether a finding says more than those that the person has accepted. Devices come and go, so their names do
 * not matter, and their count may grow by a tenth. isNewFinding in cmd/turnout has the same rule.
 * @param {Finding} f
 * @param {Finding[]} accepted
 */
export function isNewFinding(f, accepted) {
  const covers = (/** @type {Finding} */ old) => f.unit === 'device' ? f.count <= old.count + Math.floor(old.count / 10)
    : f.count <= old.count && (f.examples || []).every(name => old.examples?.includes(name))
  return !accepted.some(old => subjectOf(old) === subjectOf(f) && covers(old))
}

/**
 * Returns what a finding says, without the parts that vary between dry runs. Only the message names the place.
 * @param {Finding} f
 */
function subjectOf(f) {
  const counted = /(^| )\d+ (device|application|gateway|cluster|broker)s?( \(("([^"\\]|\\.)*"|, |\.\.\.)+\))?/g
  const sample = / such as "([^"\\]|\\.)*"/g
  // The message of channel_untested ends in a network error, and its examples name the cluster.
  const text = f.kind === 'channel_untested' ? '' : f.message.replace(counted, '').replace(sample, '')
  return [f.kind, f.severity, Boolean(f.blocks), text].join()
}

/**
 * @param {Finding[]} findings
 * @param {Finding[]} [added] those to mark as new
 */
export function showFindings(findings, added = []) {
  if (!findings.length) return null
  return h('ul', { class: 'findings', 'aria-label': 'Findings' }, findings.map(f => showFinding(f, added.includes(f))))
}

/**
 * @param {Finding} f
 * @param {boolean} isNew
 */
function showFinding(f, isNew) {
  const grave = f.blocks || f.severity === 'loss'
  return h('li', { class: grave ? 'bad' : null },
    status(grave ? 'bad' : 'warn', (isNew ? 'new: ' : '') + f.severity + (f.blocks ? ', needs force' : '')),
    h('p', sentence(f.message)), showExamples(f), f.remedy && h('p', { class: 'muted' }, 'Remedy: ', markCommands(f.remedy)))
}

/**
 * Links to the devices of a finding. A message about anything else names its examples itself.
 * @param {Finding} f
 */
function showExamples({ unit, examples = [], count: all }) {
  if (!examples.length || unit !== 'device') return null
  return h('p', { class: 'examples' }, examples.map(key => deviceLink(key)),
    all > examples.length && h('span', { class: 'muted' }, `and ${number(all - examples.length)} more`))
}

/** @param {string} remedy has commands in quotes */
function markCommands(remedy) {
  const keepWords = (/** @type {string} */ command) => command.split(/( )/).map(word => word === ' ' ? word : h('span', word))
  return remedy.split(/"(turnout [^"]*)"/).map((part, i) => i % 2 ? h('code', keepWords(part)) : part)
}
