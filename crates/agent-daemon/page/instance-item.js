// @ts-check
// Draws one instance of a service: its status, tags, metadata and checks.

import { element, factItems, mark } from './dom.js';
import { legible, spell, tagList } from './text.js';

/** The most lines to show of a check's output. */
const MAX_LINES = 5;

/**
 * @param {import('./catalogue.js').Checked} checked
 * @param {HTMLElement} link leads to the instance's member or to its service
 * @returns {HTMLElement}
 */
export function instanceItem({ instance, checks, unknown }, link) {
  const { status, reason } = instance;
  const note = reason === null ? unknown && `Check output is unavailable: ${unknown}` : `Reason: ${reason}`;
  return element('li', { class: 'instance' }, mark(status), element('div', {},
    element('p', { class: 'instance-head' }, link, ' ', element('span', { class: 'verdict', 'data-condition': status }, status)),
    element('dl', { class: 'pairs' }, ...facts(instance)),
    note === null ? null : element('p', { class: 'note' }, legible(note)),
    checks?.length === 0 ? element('p', { class: 'note' }, 'No health checks') : null,
    ...(checks ?? []).map(checkItem)));
}

/**
 * @param {import('./catalogue.js').Instance} instance
 * @returns {HTMLElement[]}
 */
function facts({ service, id, address, zone, weight, tags, meta }) {
  /** @type {(texts: string[]) => HTMLElement[]} */
  const chips = (texts) => texts.map((text) => element('bdi', { class: 'chip' }, text));
  /** @type {[string, (Node | string)[]][]} */
  const pairs = [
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
