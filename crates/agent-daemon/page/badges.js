// @ts-check
// Small elements that show a status the same way in every view.

import { STATUSES } from './catalogue.js';
import { assess } from './condition.js';
import { element, mark } from './dom.js';
import { memberLink } from './listing.js';
import { grouped, legible, statusOf } from './text.js';

/** @typedef {import('./condition.js').Member} Member */

/**
 * @param {Member} member
 * @returns {HTMLElement} the member's status as a word
 */
export function statusWord(member) {
  return element('span', { class: 'verdict', 'data-condition': member.condition }, statusOf(member));
}

/**
 * @param {import('./catalogue.js').Service} service
 * @returns {HTMLElement} the number of instances with each status
 */
export function instanceCounts(service) {
  const counts = STATUSES.filter((status) => service[status] > 0).map((status) => element('span', {}, mark(status), `${grouped(service[status])} ${status}`));
  return element('span', { class: 'counts' }, ...counts.flatMap((count, place) => [place === 0 ? null : ' ', count]));
}

/**
 * Creates a bar that is divided by status. The same numbers must appear as text next to it.
 * @param {[string, number][]} counts
 * @returns {HTMLElement}
 */
export function statusBar(counts) {
  const segments = counts.filter(([, count]) => count > 0).map(([status, count]) => {
    const segment = element('span', { 'data-state': status });
    segment.style.flexGrow = String(count);
    return segment;
  });
  return element('div', { class: 'bar', 'aria-hidden': 'true' }, ...segments);
}

/**
 * Lists the voters with their roles. A voter looks healthy only if its agent is healthy too. Health checks
 * belong to applications, and do not affect voting.
 * @param {import('./council.js').Council} council
 * @param {Map<string, Member>} members
 * @param {?Map<string, import('./condition.js').Trouble>} agentTroubles
 * @returns {HTMLElement[]}
 */
export function voterItems({ voters, leader }, members, agentTroubles) {
  return voters.map(({ name, problem }) => {
    const known = members.get(name);
    const member = known && { ...known, ...assess(known, agentTroubles) };
    const condition = member?.condition ?? 'unknown';
    const isFine = member === undefined || condition === 'healthy' || condition === 'alive';
    const role = condition === 'dead' ? 'not voting' : (problem ?? (name === leader ? 'leader' : 'follower'));
    return element('li', {}, mark(isFine && problem !== null ? 'warning' : condition),
      element('p', { class: 'spread' }, memberLink(name), ' ', element('span', { class: 'note' }, legible(role)), ...(isFine ? [] : [' ', statusWord(member)])));
  });
}
