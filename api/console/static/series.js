// Arithmetic on the answers of /v1/series. A value is null for a step in which no gateway ran.

/**
 * @typedef {(number | null)[]} Values
 * @typedef {{name: string, values: Values, color?: number | string}} Line
 */

/** A chart shows this many lines by name. More colours would be hard to tell apart. */
export const namedLines = 6

/**
 * Adds lines step by step.
 * @param {{values: Values}[]} lines
 * @returns {Values}
 */
export function sumLines(lines) {
  return Array.from({ length: Math.max(0, ...lines.map(line => line.values.length)) }, (_, step) => {
    const known = lines.flatMap(line => line.values[step] ?? [])
    return known.length ? known.reduce((a, b) => a + b) : null
  })
}

/**
 * Keeps the lines with the highest peaks in their order, and sums the others into one.
 * @param {Line[]} lines
 * @param {string} things what the lines stand for, in the plural
 * @returns {Line[]}
 */
export function keepLargest(lines, things) {
  if (lines.length <= namedLines + 1) return lines
  const findPeak = (/** @type {Line} */ line) => Math.max(0, ...line.values.map(Number))
  const rest = [...lines].sort((a, b) => findPeak(b) - findPeak(a)).slice(namedLines)
  return [...lines.filter(line => !rest.includes(line)),
    { name: `${rest.length} other ${things}`, values: sumLines(rest), color: 'rest' }]
}

/**
 * Turns totals of each step into values per second.
 * @param {Values} values
 * @param {number} step in seconds
 */
export const toRates = (values, step) => values.map(v => v === null ? null : v / step)
