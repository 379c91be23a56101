// A table with search, sorting and pages, for lists of up to a few thousand rows. Cells wrap, so no text is cut.
import { h, replace } from './dom.js'
import { labelField } from './controls.js'
import { number } from './format.js'
import { tableRows } from './ui.js'

/**
 * A column with sortKey can be sorted: texts from A to Z, numbers from the largest.
 * @template Row
 * @typedef {{name: string, kind?: string, cell: (row: Row) => unknown, sortKey?: (row: Row) => string | number}} Column
 */

const pageSize = 25

/** Sorts site-9 before site-10. */
export const compareNames = new Intl.Collator('en', { numeric: true }).compare

/**
 * Makes the table. A page can have one, because the parameters q, sort and page of its address hold the state.
 * @template Row
 * @param {import('./controls.js').Page} page
 * @param {{label: string, columns: Column<Row>[], order: string, hint: string, empty: string,
 *   searchText: (row: Row) => unknown[]}} options order names the order in which the rows arrive
 */
export function browseTable(page, { label, columns, order, hint, empty, searchText }) {
  /** @type {Row[]} */
  let rows = []
  const choose = (/** @type {Record<string, string>} */ values) => {
    page.setQuery({ ...page.query, page: '', ...values })
    draw()
  }
  const search = h('input', { type: 'search', id: 'search', value: page.query.q || '', placeholder: hint,
    autocomplete: 'off', spellcheck: 'false', autocapitalize: 'none', oninput: () => choose({ q: search.value }) })
  // Narrow screens have no column heads to click on.
  const sort = h('select', { id: 'sort', onchange: () => choose({ sort: sort.value }) },
    h('option', { value: '' }, order), columns.filter(c => c.sortKey).map(c =>
      [h('option', { value: c.name }, c.name), h('option', { value: '-' + c.name }, c.name + ', reversed')]))
  const heads = columns.map(c => h('th', { scope: 'col', class: c.kind }, !c.sortKey ? c.name
    : h('button', { type: 'button', 'aria-label': 'Sort by ' + c.name,
      onclick: () => choose({ sort: sort.value === c.name ? '-' + c.name : c.name }) }, c.name)))
  const body = h('tbody'), position = h('span', { class: 'muted', role: 'status' })
  const table = h('table', { 'aria-label': label, class: 'compact' }, h('thead', h('tr', heads)), body)
  const filters = h('div', { class: 'filters', role: 'search' },
    labelField('Search', search, 'grow'), labelField('Order', sort))
  let current = 1
  const [previous, next] = [-1, 1].map(step => h('button', { type: 'button', onclick: () => {
    choose({ page: String(current + step) })
    filters.scrollIntoView({ block: 'nearest' })
  } }, step < 0 ? 'Previous' : 'Next'))
  const element = h('div', { class: 'browse', hidden: true }, filters, table,
    h('div', { class: 'pager' }, position, previous, next))

  /** @param {Row[]} found is sorted in place */
  function sortRows(found) {
    const chosen = page.query.sort || '', sign = chosen.startsWith('-') ? -1 : 1
    const index = columns.findIndex(c => c.name === chosen.replace(/^-/, '')), key = columns[index]?.sortKey
    sort.value = key ? chosen : ''
    for (const head of heads) head.removeAttribute('aria-sort')
    if (!key || found.length === 0) return
    const isText = typeof key(found[0]) === 'string'
    found.sort((a, b) => sign * (isText ? compareNames(`${key(a)}`, `${key(b)}`) : Number(key(b)) - Number(key(a))))
    heads[index].setAttribute('aria-sort', isText === (sign > 0) ? 'ascending' : 'descending')
  }

  /** Shows the chosen page of the rows that contain every word of the search. */
  function draw() {
    const words = String(search.value).toLowerCase().split(/\s+/)
    const found = rows.filter(row => {
      const text = searchText(row).join(' ').toLowerCase()
      return words.every(word => text.includes(word))
    })
    sortRows(found)
    const pages = Math.ceil(found.length / pageSize)
    current = Math.max(1, Math.min(parseInt(page.query.page) || 1, pages))
    const first = (current - 1) * pageSize, shown = found.slice(first, first + pageSize)
    replace(body, tableRows(columns, shown))
    replace(position, rows.length === 0 ? empty : found.length === 0 ? 'Nothing matches the search.'
      : pages > 1 ? `${number(first + 1)}–${number(first + shown.length)} of ${number(found.length)}`
        : found.length < rows.length && `Found ${number(found.length)} of ${number(rows.length)}`)
    element.hidden = false
    filters.hidden = rows.length === 0
    table.hidden = found.length === 0
    previous.hidden = next.hidden = pages <= 1
    previous.disabled = current === 1
    next.disabled = current === pages
  }

  return {
    element,
    /** @param {Row[]} fresh replaces the rows; search, order and page stay */
    update(fresh) {
      rows = fresh
      draw()
    },
  }
}
