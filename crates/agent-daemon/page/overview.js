// @ts-check
// The first view: the cluster's problems, then summaries of its services, members and quorum.

import { addressOf } from './address.js';
import { instanceCounts, statusBar, statusWord, voterItems } from './badges.js';
import { instanceCount, STATUSES } from './catalogue.js';
import { CONDITIONS } from './condition.js';
import { byId, element, mark, setAttribute, setText, showChildren } from './dom.js';
import { memberLink, serviceLink } from './listing.js';
import { comparator } from './order.js';
import { paced } from './pace.js';
import { problemItem } from './problem-item.js';
import { counted, grouped, legible } from './text.js';

/**
 * @typedef {import('./health.js').Health} Health
 * @typedef {import('./model.js').Model} Model
 */

/** The number of problems to show until the reader expands the list. */
const FIRST_PROBLEMS = 5;
/** The most services or members that a summary names. */
const MAX_ROWS = 7;
const REDRAW_MS = 400;
const byUrgency = comparator({ column: 'state', descending: false });

export class Overview {
  #isExpanded = false;
  #renderCardsSoon = paced(() => this.#renderCards(), REDRAW_MS);
  #model;
  #health;

  /** @param {import('./views.js').Context} context */
  constructor({ model, health }) {
    this.#model = model;
    this.#health = health;
    byId('problems-more').addEventListener('click', () => {
      this.#isExpanded = !this.#isExpanded;
      this.#renderProblems();
    });
  }

  show() {
    this.#renderProblems();
    this.#renderCards();
  }

  hide() {}

  /** @param {import('./views.js').Changed} changed */
  update({ health, status }) {
    // In the same frame as the header, which shows their number.
    if (health || status) this.#renderProblems();
    this.#renderCardsSoon();
  }

  #renderCards() {
    showChildren(byId('services-summary'), servicesSummary(this.#health));
    showChildren(byId('members-summary'), membersSummary(this.#model));
    showChildren(byId('quorum-summary'), quorumSummary(this.#health, this.#model));
  }

  #renderProblems() {
    const { problems, condition, headline, failure } = this.#health.report();
    showChildren(byId('problems-title'), [mark(condition), element('span', {}, headline)]);
    setText(byId('problems-failure'), failure && `This list may be incomplete. ${failure}`);
    showChildren(byId('problems'), (this.#isExpanded ? problems : problems.slice(0, FIRST_PROBLEMS)).map((problem) => problemItem(problem)));
    const more = byId('problems-more');
    more.hidden = problems.length <= FIRST_PROBLEMS;
    setAttribute(more, 'aria-expanded', String(this.#isExpanded));
    setText(more, this.#isExpanded ? 'Show fewer problems' : `Show all ${grouped(problems.length)} problems`);
  }
}

/**
 * @param {Health} health
 * @returns {HTMLElement[]}
 */
function servicesSummary({ catalogue: { value, failure } }) {
  if (value === null) return unknown(failure);
  const { services } = value;
  if (services.length === 0) return [figure('No services'), note('To register a service, run:'), command('mingle services add web:8080,http=/healthz')];
  /** @type {[string, number][]} */
  const counts = STATUSES.map((status) => [status, services.reduce((sum, service) => sum + service[status], 0)]);
  const passing = services.filter((service) => service.passing === instanceCount(service)).length;
  const total = counts.reduce((sum, [, count]) => sum + count, 0);
  const rows = services.slice(0, MAX_ROWS).map((service) => element('li', { class: 'spread' }, serviceLink(service.name), ' ', instanceCounts(service)));
  return [
    figure(`${grouped(counts[0][1])} of ${grouped(total)}`, `${total === 1 ? 'instance' : 'instances'} passing`),
    statusBar(counts),
    note(`${grouped(passing)} of ${counted(services.length, 'service')} fully passing`),
    element('ul', { class: 'lines' }, ...rows),
    ...linkToAll('services', services.length),
  ];
}

/**
 * @param {Model} model
 * @returns {HTMLElement[]}
 */
function membersSummary({ members, counts }) {
  if (members.size === 0) return unknown('');
  const best = counts.alive > 0 ? 'alive' : 'healthy';
  const present = CONDITIONS.filter((condition) => counts[condition] > 0).toReversed();
  const links = present.map((condition) => element('a', { href: addressOf({ view: 'members', states: new Set([condition]) }) }, mark(condition), `${grouped(counts[condition])} ${condition}`));
  const rows = [...members.values()].sort(byUrgency).slice(0, MAX_ROWS).map((member) => element('li', {}, mark(member.condition),
    element('p', { class: 'spread' }, memberLink(member.name), ' ', element('span', { class: 'note brief' }, legible(member.trouble)), ' ', statusWord(member))));
  return [
    figure(`${grouped(counts[best])} of ${grouped(members.size - counts.left)}`, best),
    statusBar(present.filter((condition) => condition !== 'left').map((condition) => [condition, counts[condition]])),
    element('p', { class: 'note counts' }, ...links),
    element('ul', { class: 'lines' }, ...rows),
    ...linkToAll('members', members.size),
  ];
}

/**
 * @param {Health} health
 * @param {Model} model
 * @returns {HTMLElement[]}
 */
function quorumSummary({ hasCouncil, agentTroubles, council: { value: council, failure } }, { members }) {
  if (hasCouncil === false) return [figure('No council'), note('Only locks, leader election and jobs need the council, mingle\'s Raft group. To bootstrap it, run:'), command('mingle council init NAME NAME NAME')];
  if (council === null) return unknown(failure);
  const total = council.voters.length;
  // Gossip can report a dead voter before the council is polled again.
  const voting = council.voters.filter(({ name, problem }) => problem === null && members.get(name)?.state !== 'dead').length;
  const needed = Math.floor(total / 2) + 1;
  const isLost = council.leader === null || voting < needed;
  const tolerance = voting === needed ? 'Has quorum, but cannot lose a voter' : `Has quorum, and can lose ${counted(voting - needed, 'voter')}`;
  return [
    isLost ? figure('Quorum lost') : figure(`${voting} of ${total}`, `${total === 1 ? 'voter' : 'voters'} voting`),
    statusBar([[isLost ? 'warning' : 'healthy', voting], ['critical', total - voting]]),
    note(isLost ? `Locks need a leader and ${needed} of ${counted(total, 'voter')}` : tolerance),
    element('ul', { class: 'lines' }, ...voterItems(council, members, agentTroubles)),
  ];
}

/** @type {(value: string, label?: string) => HTMLElement} */
const figure = (value, label = '') => element('p', { class: 'figure' }, element('strong', {}, value), ` ${label}`);

/** @type {(text: string) => HTMLElement} */
const note = (text) => element('p', { class: 'note' }, text);

/** @type {(text: string) => HTMLElement} */
const command = (text) => element('pre', {}, element('code', {}, text));

/** @type {(failure: string) => HTMLElement[]} */
const unknown = (failure) => (failure === '' ? [note('Loading…')] : [figure('Unknown'), note(failure)]);

/** @type {(view: string, total: number) => HTMLElement[]} */
const linkToAll = (view, total) => (total > MAX_ROWS ? [element('a', { class: 'all', href: addressOf({ view }) }, `All ${grouped(total)} ${view}`)] : []);
