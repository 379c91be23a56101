// Elements are made here and nowhere else. Text is only ever set as text: what a device sends cannot become HTML.

const svgSpace = 'http://www.w3.org/2000/svg'

// h makes an HTML element: h('a', {href: '/x', onclick: f}, 'text', child). Attributes may be left out. A value of null, undefined or false leaves out an
// attribute or a child.
export function h(tag, ...rest) {
  return fill(document.createElement(tag), rest)
}

// s makes an SVG element in the same way.
export function s(tag, ...rest) {
  return fill(document.createElementNS(svgSpace, tag), rest)
}

function fill(element, rest) {
  const first = rest[0]
  if (first && typeof first === 'object' && !(first instanceof Node) && !Array.isArray(first)) {
    for (const [name, value] of Object.entries(rest.shift())) set(element, name, value)
  }
  element.append(...nodes(rest))
  return element
}

function set(element, name, value) {
  if (value === null || value === undefined || value === false) return
  if (typeof value === 'function') element.addEventListener(name.slice(2), value)
  else if (name === 'value' || name === 'checked' || name === 'indeterminate') element[name] = value
  else element.setAttribute(name, value === true ? '' : value)
}

function nodes(children) {
  return children.flat(Infinity).filter(c => c !== null && c !== undefined && c !== false && c !== '')
}

const waiting = new Map() // elements in which something is pressed → their next children

// replace gives an element new children, unless they look the same as before: then focus, selection and screen readers are left in peace. It waits while
// somebody presses a button in the element, because a click needs the same button at its end, and keeps the focus where it was.
export function replace(element, ...children) {
  waiting.delete(element)
  const next = document.createDocumentFragment()
  next.append(...nodes(children))
  const old = [...element.childNodes], fresh = [...next.childNodes]
  if (old.length === fresh.length && old.every((node, i) => node.isEqualNode(fresh[i]) && !hasState(node))) return
  if (element.querySelector(':active')) {
    waiting.set(element, fresh)
    return
  }
  const focused = element.contains(document.activeElement) ? document.activeElement : null, place = focused && alike(element, focused).indexOf(focused)
  element.replaceChildren(next)
  if (focused && !element.contains(focused)) (namesake(element, focused) || alike(element, focused)[place])?.focus({ preventScroll: true })
}

for (const end of ['pointerup', 'pointercancel', 'keyup']) {
  addEventListener(end, () => setTimeout(() => { for (const [element, children] of [...waiting]) replace(element, ...children) }))
}

// News above a pressed button or link can push it away from the pointer. It still gets its click, unless the person moves the pointer.
addEventListener('pointerdown', down => {
  const pressed = down.target instanceof Element && down.target.closest('button, a[href]')
  if (!pressed || pressed.hasPointerCapture(down.pointerId)) return // a drag handle keeps its pointer
  pressed.setPointerCapture(down.pointerId)
  pressed.onpointermove = move => {
    if (Math.hypot(move.clientX - down.clientX, move.clientY - down.clientY) > 4) pressed.releasePointerCapture(move.pointerId)
  }
})

// namesake finds the element below root that took the place of another one with the same name.
export const namesake = (root, one) => alike(root, one).find(e => name(e) === name(one))
const alike = (element, one) => [...element.querySelectorAll(one.tagName)]
const name = element => element.getAttribute('aria-label') || element.textContent

// hasState is about elements whose listeners hold values that the markup does not show.
function hasState(node) {
  return node.nodeType === Node.ELEMENT_NODE && (node.matches('button, form') || node.querySelector('button, form') !== null)
}
