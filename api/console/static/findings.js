// How the console shows an assessment: which devices change place, and what would be lost.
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
  return relocations.length ? h('ul', { 'aria-label': 'What changes place' }, relocations.map(r => h('li', describe(r)))) : null
}

/** @param {Finding[]} findings */
export function showFindings(findings) {
  return findings.length ? h('ul', { class: 'findings', 'aria-label': 'Findings' }, findings.map(showFinding)) : null
}

/** @param {Finding} f */
function showFinding(f) {
  const grave = f.blocks || f.severity === 'loss'
  return h('li', { class: grave ? 'bad' : null },
    status(grave ? 'bad' : 'warn', f.severity + (f.blocks ? ', needs force' : '')),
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
