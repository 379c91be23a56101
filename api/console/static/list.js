// A table for any number of rows: only those on the screen exist as elements.
import { h } from './dom.js'

const spare = 12 // rows above and below the screen

// longTable makes one. columns: {name, cell(row), width, kind}; width is that of CSS grid. On a narrow screen the first column is a line of its own; columns
// of kind wide are left out there. more() is called when the reader comes near the end. Arrow keys go from row to row.
export function longTable({ label, columns, more = () => {} }) {
  let rows = []
  const shown = new Map() // index → element
  const line = (kind, content, attributes) => h('div', { class: 'line ' + kind, role: 'row', ...attributes }, content)
  const header = line('heads', columns.map(c => h('span', { role: 'columnheader', class: c.kind }, c.name)))
  const body = h('div', { class: 'lines', role: 'rowgroup' })
  const element = h('div', { class: 'long-table', role: 'table', 'aria-label': label, onkeydown: key }, h('div', { role: 'rowgroup', class: 'sticky' }, header), body)
  element.style.setProperty('--columns', columns.map(c => c.width || '1fr').join(' '))
  element.style.setProperty('--wide-columns', columns.length)

  const height = () => parseFloat(getComputedStyle(element).getPropertyValue('--line'))

  function draw() {
    if (!element.isConnected) return
    const each = height(), top = -body.getBoundingClientRect().top
    const from = Math.max(0, Math.floor(top / each) - spare), to = Math.min(rows.length, Math.ceil((top + innerHeight) / each) + spare)
    body.style.height = rows.length * each + 'px'
    for (const [i, row] of shown) {
      if ((i < from || i >= to) && !row.contains(document.activeElement)) {
        row.remove()
        shown.delete(i)
      }
    }
    for (let i = from; i < to; i++) {
      let row = shown.get(i)
      if (!row) {
        row = line('', columns.map(c => h('span', { role: 'cell', class: c.kind }, c.cell(rows[i]))), { 'aria-rowindex': i + 2 })
        shown.set(i, row)
        // In the order of the rows, for the Tab key and screen readers.
        const next = [...body.children].find(r => Number(r.getAttribute('aria-rowindex')) > i + 2)
        body.insertBefore(row, next || null)
      }
      row.style.transform = `translateY(${i * each}px)`
    }
    if (to >= rows.length - 2 * spare) more()
  }

  function key(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
    const row = event.target.closest('[aria-rowindex]')
    if (!step || !row) return
    const next = shown.get(Number(row.getAttribute('aria-rowindex')) - 2 + step)
    const target = next?.querySelector('a, button')
    if (!target) return
    event.preventDefault()
    target.focus({ preventScroll: true })
    next.scrollIntoView({ block: 'nearest' })
  }

  let waiting = false
  const later = () => {
    if (waiting) return
    waiting = true
    requestAnimationFrame(() => { waiting = false; draw() })
  }
  addEventListener('scroll', later, { passive: true })
  addEventListener('resize', later)

  return {
    element,
    // set shows other rows.
    set(next) {
      rows = next
      for (const row of shown.values()) row.remove()
      shown.clear()
      element.setAttribute('aria-rowcount', rows.length + 1)
      later()
    },
    // add appends rows.
    add(next) {
      rows = rows.concat(next)
      element.setAttribute('aria-rowcount', rows.length + 1)
      later()
    },
    get rows() { return rows },
    get length() { return rows.length },
    // end lets go of the window. Pages call it when they are left.
    end() {
      removeEventListener('scroll', later)
      removeEventListener('resize', later)
    },
  }
}
