// Fields that choose what a page shows. Their values are part of the page's address.
import { h } from './dom.js'

/**
 * @typedef {{element: HTMLElement, signal: AbortSignal, query: Record<string, string>,
 *   setQuery: (values: Record<string, string>) => void, get: (path: string, query?: object) => Promise<any>,
 *   every: (seconds: number, load: () => Promise<void>) => Promise<void>,
 *   soon: (load: () => Promise<void>, pause?: number) => () => void}} Page
 */

/**
 * Puts a label above an input that has an id.
 * @param {string} label
 * @param {HTMLElement} input
 * @param {string} [kind] class for the width
 */
export function labelField(label, input, kind = '') {
  return h('div', { class: 'field ' + kind }, h('label', { for: input.id }, label), input)
}

/**
 * Makes a select for one parameter of the address. A change reloads everything that the page gave to page.every.
 * @param {Page} page
 * @param {string} name
 * @param {string[][]} options pairs of value and text
 * @param {string} [usual] the value that the address leaves out
 * @returns {HTMLSelectElement}
 */
export function selectParameter(page, name, options, usual = options[0][0]) {
  const select = h('select', { id: name }, options.map(([value, text]) => h('option', { value }, text)))
  select.value = options.some(([value]) => value === page.query[name]) ? page.query[name] : usual
  select.onchange = () => {
    page.setQuery({ ...page.query, [name]: select.value === usual ? '' : select.value })
    dispatchEvent(new Event('refresh'))
  }
  return select
}

const ranges = [['15m', 'last 15 minutes'], ['1h', 'last hour'], ['6h', 'last 6 hours'], ['24h', 'last 24 hours']]

/**
 * Makes the time range of a page with charts. Its value is the API's parameter "since".
 * @param {Page} page
 */
export function selectTimeRange(page) {
  const select = selectParameter(page, 'since', ranges, '1h')
  return {
    element: h('div', h('label', { for: 'since', class: 'hidden' }, 'Time'), select),
    get value() { return select.value },
    get text() { return select.selectedOptions[0].text },
  }
}
