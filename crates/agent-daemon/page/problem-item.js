// @ts-check
// Draws one problem: its cause, its fix, and links to its subject.

import { addressOf } from './address.js';
import { element, mark } from './dom.js';
import { grouped, nameList, shorten, spell } from './text.js';

/** The most links of one type. */
const MAX_LINKS = 4;
const LABEL_LETTERS = 28;
const COMMAND = /[`"](mingle [^`"]+)[`"]/;

/** @type {Map<string, (name?: string) => string>} The address of a subject, or without a name, of its list. */
const TARGETS = new Map([
  ['member', (name) => addressOf({ view: 'members', selected: name })],
  ['service', (name) => addressOf({ view: 'services', key: name })],
  ['store', (name) => addressOf({ view: 'store', store: name })],
  ['job', (name) => addressOf({ view: 'locks', key: name })],
]);

/**
 * @param {import('./problems.js').Problem} problem
 * @param {?string} [shownMember] the member whose panel is open, which needs no link
 * @returns {HTMLElement}
 */
export function problemItem({ severity, subject, members, cause, fix, fixOn = [] }, shownMember = null) {
  const named = subject.type === 'member' && subject.names.length > 0 ? subject.names : members;
  const links = [...(subject.type === 'member' ? [] : linksTo(subject)), ...linksTo({ type: 'member', names: named.filter((name) => name !== shownMember) })];
  const advice = fix.split(COMMAND).map((part, place) => (place % 2 === 0 ? part : element('code', {}, part)));
  if (fixOn.length > 0) advice.unshift(`On ${nameList(fixOn)}: `);
  return element('li', { class: 'problem', 'data-severity': severity },
    element('span', { class: 'severity' }, mark(severity), severity),
    element('div', {}, element('p', { class: 'cause' }, cause), fix === '' ? null : element('p', { class: 'fix' }, ...advice)),
    element('p', { class: 'links' }, ...links));
}

/**
 * @param {import('./problems.js').Subject} subject
 * @returns {HTMLElement[]}
 */
function linksTo({ type, names }) {
  if (type === 'council') return [element('a', { class: 'toggle', href: addressOf({ view: 'locks' }) }, 'council')];
  const target = TARGETS.get(type);
  if (target === undefined) return [];
  const shown = names.length > MAX_LINKS ? names.slice(0, MAX_LINKS - 1) : names;
  const links = shown.map((name) => element('a', { class: 'toggle', href: target(name), title: spell(name) },
    element('span', { class: 'count' }, type), ' ', element('bdi', {}, shorten(spell(name), LABEL_LETTERS))));
  if (shown.length < names.length) links.push(element('a', { class: 'toggle', href: target() }, `${grouped(names.length - shown.length)} more ${type}s`));
  return links;
}
