// The only module that creates elements. Strings become text nodes, never markup.

import { fullTime, nameParts } from './text.js';

/**
 * Creates an element with these attributes and children. Strings among the
 * children become text nodes.
 * @returns {HTMLElement}
 */
export function element(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/** Creates an SVG element in the same way. */
export function drawing(tag, attributes = {}, ...children) {
  return fill(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);
}

function fill(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) setAttribute(node, name, value);
  node.append(...children.filter((child) => child !== null));
  return node;
}

/** Sets an attribute if it differs. `null`, `undefined` and `false` remove it. */
export function setAttribute(node, name, value) {
  if (value === null || value === false || value === undefined) {
    if (node.hasAttribute(name)) node.removeAttribute(name);
    return;
  }
  const spelled = value === true ? '' : String(value);
  if (node.getAttribute(name) !== spelled) node.setAttribute(name, spelled);
}

/** Sets a node's text if it differs, to avoid needless layout. */
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/**
 * Makes `nodes` the children of `parent`, in this order, and moves as few of them as it can.
 * Restores the focus if a move took it away. Returns `true` if the focused node was removed.
 */
export function arrange(parent, nodes) {
  const wanted = new Set(nodes);
  const focused = /** @type {HTMLElement} */ (document.activeElement);
  const hadFocus = focused !== document.body && parent.contains(focused);
  for (const child of [...parent.children]) if (!wanted.has(child)) child.remove();
  let next = parent.firstElementChild;
  for (const node of nodes) {
    if (node === next) next = next.nextElementSibling;
    else parent.insertBefore(node, next);
  }
  if (hadFocus && document.activeElement !== focused && parent.contains(focused)) {
    focused.focus({ preventScroll: true });
  }
  return hadFocus && !parent.contains(focused);
}

/**
 * Makes `nodes` the children of `parent`, but keeps the children that are equal to one of them. A
 * link that is replaced by another with the same target passes the focus on to it.
 * @param {HTMLElement} parent
 * @param {HTMLElement[]} nodes
 */
export function showChildren(parent, nodes) {
  const unused = [...parent.children];
  const children = nodes.map((node) => {
    // Two nodes can be equal, and each needs its own child.
    const place = unused.findIndex((old) => old.isEqualNode(node));
    return place < 0 ? node : unused.splice(place, 1)[0];
  });
  const target = document.activeElement.getAttribute('href');
  if (!arrange(parent, children)) return;
  const links = [...parent.querySelectorAll('a')];
  (links.find((link) => link.getAttribute('href') === target) ?? links[0])?.focus({ preventScroll: true });
}

/**
 * Creates the items of a `dl`.
 * @param {[string, (Node | string)[]][]} pairs labels with their content
 */
export function factItems(pairs) {
  return pairs.map(([label, value]) => element('div', {}, element('dt', {}, label), element('dd', {}, ...value)));
}

/** Creates a time element with the date, to the second. */
export function dated(time) {
  return element('time', { datetime: time, title: fullTime(time) }, time.replace('T', ' ').replace(/(\.\d+)?Z$/, ' UTC'));
}

/**
 * Creates an element for a name that is shortened when space is tight. The style sheet decides
 * which part goes first.
 */
export function shortened(name) {
  const parts = Object.entries(nameParts(name)).filter(([, text]) => text !== '');
  if (parts.length < 2) return element('bdi', {}, name);
  return element('bdi', { class: 'parts' }, ...parts.map(([part, text]) => element('span', { class: part }, text)));
}

/**
 * Creates the symbol of a state. It is hidden from screen readers, because the state's name always
 * stands next to it.
 */
export function mark(state) {
  return element('span', { class: 'mark', 'data-state': state, 'aria-hidden': 'true' });
}

/** @type {(id: string) => HTMLElement} */
export const byId = (id) => document.getElementById(id);
