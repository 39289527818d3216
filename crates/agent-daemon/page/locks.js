// @ts-check
// The view of the council: its voters, its jobs, and the holders and waiters of locks and elections.

import { voterItems } from './badges.js';
import { councilPause, jobUrgency } from './council.js';
import { byId, dated, element, mark, setText, showChildren } from './dom.js';
import { Listing, matching, memberLink, showNotice } from './listing.js';
import { grouped, legible, spell } from './text.js';

/**
 * @typedef {import('./council.js').Held} Held
 * @typedef {import('./council.js').Run} Run
 * @typedef {import('./council.js').Slot} Slot
 */

/** The most waiters of one lock that are named. */
const MAX_WAITERS = 5;
/** @type {Record<string, string>} The shape that stands for each outcome of a run. */
const MARKS = { running: 'left', succeeded: 'passing', failed: 'critical', lost: 'warning' };
/** @type {[string, number][]} The units of a period, with their milliseconds. */
const UNITS = [['d', 86_400_000], ['h', 3_600_000], ['min', 60_000], ['s', 1000]];

export class LocksView {
  #query = '';
  #jobQuery = '';
  #health;
  #model;
  /** @type {Listing<Held>} */
  #listing;
  /** @type {Listing<Run>} */
  #jobs;

  /** @param {import('./views.js').Context} context */
  constructor({ model, health, onChange }) {
    this.#health = health;
    this.#model = model;
    this.#listing = new Listing({
      view: 'locks',
      columns: ['Name', 'Holder', 'Fencing token', 'Value', 'Waiting'],
      keyOf: ({ kind, name, among }) => JSON.stringify([kind, name, among]),
      cellsOf: cells,
      onSearch: (query) => onChange({ query }),
    });
    this.#jobs = new Listing({
      view: 'jobs',
      columns: ['Job', 'Period', 'Last result', 'Member', 'Started', 'Last success'],
      keyOf: ({ name }) => name,
      cellsOf: jobCells,
      onSearch: (key) => onChange({ key }),
    });
  }

  /** @param {import('./views.js').Wanted} wanted */
  show({ query, key }) {
    [this.#query, this.#jobQuery] = [query, key ?? ''];
    this.#listing.setSearch(this.#query);
    this.#jobs.setSearch(this.#jobQuery);
    this.#render();
  }

  hide() {
    this.#listing.show([]);
    this.#jobs.show([]);
  }

  /** @param {import('./views.js').Changed} changed */
  update({ health, status }) {
    if (health || status) this.#render();
  }

  #render() {
    const council = this.#health.council.value;
    const shown = council?.held.filter(matching(this.#query, texts)) ?? [];
    this.#listing.show(shown);
    showNotice('locks', ...this.#notice(shown));
    this.#renderJobs();
    byId('council').hidden = council === null;
    if (council === null) return;
    setText(byId('council-state'), council.leader === null ? 'quorum lost' : `updated every ${Math.round(councilPause(council) / 1000)} s`);
    showChildren(byId('voters'), voterItems(council, this.#model.members, this.#health.agentTroubles));
  }

  #renderJobs() {
    const runs = this.#health.council.value?.runs ?? [];
    const troubled = runs.filter((run) => jobUrgency(run) > 0).length;
    byId('jobs').hidden = runs.length === 0;
    setText(byId('jobs-state'), troubled === 0 ? 'no problems' : `${grouped(troubled)} with a problem`);
    this.#jobs.show(runs.filter(matching(this.#jobQuery, ({ name, member, outcome, overdue }) => [name, member, outcome, overdue ? 'overdue' : ''])));
  }

  /**
   * @param {Held[]} shown
   * @returns {[string, string?]} a sentence and a command
   */
  #notice(shown) {
    const { value: council, failure } = this.#health.council;
    if (failure !== '') return [`${failure} Trying again every second.`];
    if (this.#model.status === null) return ['Waiting for the agent.'];
    if (!this.#health.hasCouncil) return ['Locks need a council (mingle\'s Raft group), and this cluster has none. To bootstrap the council, start three agents with --state, then run:', 'mingle council init NAME NAME NAME'];
    if (council === null) return ['Querying the voters.'];
    if (council.leader === null) return ['This agent cannot reach a quorum, so the lock holders are unknown. Start or reconnect the missing voters. If they are permanently lost, read:', 'mingle council recover --help'];
    if (council.held.length === 0) return ['No lock or election has a holder. To run a command while holding a lock:', 'mingle lock backup -- sleep 60'];
    return [shown.length === 0 ? 'No lock matches the filter.' : ''];
  }
}

/**
 * @param {Held} held
 * @returns {string[]} the texts that the filter searches
 */
function texts({ kind, name, among, holder, waiters }) {
  return [name, kind, among ?? '', holder.member, holder.value, ...waiters];
}

/**
 * @param {Held} held
 * @returns {import('./listing.js').Content[][]}
 */
function cells({ kind, name, among, holder, waiters }) {
  const notes = [kind === 'lock' ? null : spell(kind), among === null ? null : `among ${spell(among)}`].filter((note) => note !== null);
  const named = waiters.slice(0, MAX_WAITERS).flatMap((waiter, place) => [place === 0 ? null : ', ', memberLink(waiter)]);
  return [
    [element('bdi', { class: 'subject' }, spell(name)), ...(notes.length === 0 ? [] : [' ', element('span', { class: 'note' }, notes.join(' '))])],
    [memberLink(holder.member)],
    [String(holder.fence)],
    [holder.value === '' ? null : element('bdi', { class: 'content' }, legible(holder.value))],
    [...named, waiters.length > MAX_WAITERS ? ` and ${grouped(waiters.length - MAX_WAITERS)} more` : null],
  ];
}

/**
 * @param {Run} run
 * @returns {import('./listing.js').Content[][]}
 */
function jobCells({ name, member, began, outcome, slot, last_success: success, overdue }) {
  return [
    [element('bdi', { class: 'subject' }, spell(name)), ...(overdue ? [' ', element('span', { class: 'overdue' }, 'overdue')] : [])],
    [period(slot)],
    // A job that has stopped after a success must not look healthy.
    [mark(overdue && outcome === 'succeeded' ? 'warning' : MARKS[outcome]), spell(outcome)],
    [memberLink(member)],
    [dated(began)],
    [success ? dated(success) : 'none known'],
  ];
}

/**
 * @param {Slot} slot
 * @returns {string} the period without rounding: `90 s`, `month in Europe/Berlin`
 */
function period({ period_ms: length, unit, time_zone: zone }) {
  if (unit) return spell(zone ? `${unit} in ${zone}` : unit);
  const [symbol, size] = UNITS.find(([, size]) => length % size === 0) ?? ['ms', 1];
  return `${grouped(length / size)} ${symbol}`;
}
