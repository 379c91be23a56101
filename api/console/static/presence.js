// Shows whether the devices of a long list are connected. It asks only about the rows that exist as elements.
import { h, replace } from './dom.js'
import { status } from './ui.js'

const maxKeys = 200 // client.MaxPresenceKeys
const maxQueryLength = 3000 // reverse proxies refuse long addresses

/**
 * Splits keys into lists that fit into one request each.
 * @param {string[]} keys
 */
function splitKeys(keys) {
  /** @type {string[][]} */
  const lists = []
  let room = 0
  for (const key of keys) {
    const length = String(new URLSearchParams({ k: JSON.stringify(key) })).length
    if (length > room || lists[0].length === maxKeys) {
      lists.unshift([])
      room = maxQueryLength
    }
    lists[0].push(key)
    room -= length
  }
  return lists
}

/**
 * Returns a function that makes the cell for a device key. The cells stay current while they are on the page.
 * @param {import('./controls.js').Page} page
 */
export function watchPresence(page) {
  /** @type {Map<HTMLElement, string>} */
  const cells = new Map()
  let loading = false

  /** Asks about the devices of all cells. One request at a time leaves the browser's connections to the list. */
  async function load() {
    if (loading) return loadSoon()
    loading = true
    for (const cell of cells.keys()) if (!cell.isConnected) cells.delete(cell)
    for (const keys of splitKeys([...cells.values()])) {
      const answer = await page.get('/v1/devices:presence', { keys: JSON.stringify(keys) }).catch(() => null)
      for (const [cell, key] of cells) {
        if (!keys.includes(key)) continue
        const state = answer?.items[keys.indexOf(key)].state || 'unknown'
        replace(cell, status(state === 'connected' ? 'ok' : state === 'offline' ? 'off' : 'warn', state))
        cell.title = state === 'unknown' ? 'A gateway did not answer. The device may be connected there.' : ''
      }
    }
    loading = false
  }

  /** @type {() => void} */
  const loadSoon = page.soon(load, 250)
  page.every(5, load)
  return (/** @type {string} */ key) => {
    const cell = h('span')
    cells.set(cell, key)
    loadSoon()
    return cell
  }
}
