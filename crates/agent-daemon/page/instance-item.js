// @ts-check
// Draws one instance of a service: its status, tags, metadata and checks.

import { dated, element, factItems, mark } from './dom.js';
import { legible, spell, tagList } from './text.js';

/** The most lines to show of a check's output. */
const MAX_LINES = 5;

/**
 * @param {import('./catalogue.js').Checked} checked
 * @param {HTMLElement} link leads to the instance's member or to its service
 * @param {import('./condition.js').Member} [member] the instance's member, unless the view shows its state already
 * @returns {HTMLElement}
 */
export function instanceItem({ instance, checks, unknown }, link, member) {
  const { status, reason } = instance;
  const note = reason === null ? unknown && `Check output is unavailable: ${unknown}` : `Reason: ${reason}`;
  return element('li', { class: 'instance' }, mark(status), element('div', {},
    element('p', { class: 'instance-head' }, link, ' ', element('span', { class: 'verdict', 'data-condition': status }, status)),
    element('dl', { class: 'pairs' }, ...facts(instance, failingSince(instance, checks ?? [], member))),
    note === null ? null : element('p', { class: 'note' }, legible(note)),
    checks?.length === 0 ? element('p', { class: 'note' }, 'No health checks') : null,
    ...(checks ?? []).map(checkItem)));
}

/**
 * Finds the oldest cause of a failing instance's status: one of its checks, or the state of its member.
 * @param {import('./catalogue.js').Instance} instance
 * @param {import('./catalogue.js').Check[]} checks
 * @param {import('./condition.js').Member} [member]
 * @returns {?string} a time, or null if the instance is not failing or the cause is unknown
 */
function failingSince({ status, reason }, checks, member) {
  if (status !== 'critical' && status !== 'warning') return null;
  const times = checks.filter((check) => check.status === status).map(({ since }) => since);
  if (reason !== null && member?.state === (status === 'critical' ? 'dead' : 'suspect')) times.push(member.since);
  return times.sort((a, b) => Date.parse(a) - Date.parse(b))[0] ?? null;
}

/**
 * @param {import('./catalogue.js').Instance} instance
 * @param {?string} since the time at which it began to fail
 * @returns {HTMLElement[]}
 */
function facts({ service, id, status, address, zone, weight, tags, meta }, since) {
  /** @type {(texts: string[]) => HTMLElement[]} */
  const chips = (texts) => texts.map((text) => element('bdi', { class: 'chip' }, text));
  /** @type {[string, (Node | string)[]][]} */
  const pairs = [
    [status === 'critical' ? 'Critical since' : 'Warning since', since === null ? [] : [dated(since)]],
    ['Address', [legible(address)]],
    ['ID', id === service ? [] : [spell(id)]],
    ['Zone', zone === null ? [] : [spell(zone)]],
    ['Weight', weight === 1 ? [] : [String(weight)]],
    ['Tags', chips(tags.map(spell))],
    ['Metadata', chips(tagList(meta))],
  ];
  return factItems(pairs.filter(([, content]) => content.length > 0));
}

/**
 * @param {import('./catalogue.js').Check} check
 * @returns {HTMLElement}
 */
function checkItem({ id, kind, of_node: isNodeCheck, status, output }) {
  const lines = output.trimEnd().split(/\r?\n/);
  const shown = [...lines.slice(0, MAX_LINES).map(legible), ...(lines.length > MAX_LINES ? ['…'] : [])].join('\n');
  return element('div', { class: 'check' },
    element('p', {}, mark(status), `${spell(kind)} ${isNodeCheck ? 'node check' : 'check'} `, element('bdi', { class: 'note' }, spell(id)), ` ${legible(status)}`),
    shown === '' ? null : element('pre', { class: 'content' }, shown));
}
