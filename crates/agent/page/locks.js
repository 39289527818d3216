// @ts-check
// The view of the council: its voters, its jobs, and the holders and waiters of locks and elections.

import { explain, getJson, pause } from './api.js';
import { byId, dated, element, mark, setText, showChildren } from './dom.js';
import { Listing, matching, memberLink, showNotice } from './listing.js';
import { grouped, legible, spell } from './text.js';

/**
 * @typedef {{member: string, fence: number, value: string}} Holder
 * @typedef {{kind: string, name: string, among: ?string, holder: Holder, waiters: string[]}} Held
 * @typedef {{name: string, problem: ?string}} Voter
 * @typedef {{period_ms: number, unit?: ?string, time_zone?: ?string}} Slot
 * @typedef {{name: string, member: string, began: string, outcome: string, slot: Slot, last_success: ?string, overdue: boolean}} Run
 * @typedef {{voters: Voter[], leader: ?string, held: Held[], runs: Run[]}} Council
 */

/** The most waiters of one lock that are named. */
const MAX_WAITERS = 5;
/** The pause between two requests. Each lock or job adds a millisecond, because the leader sends them all. */
const PAUSE_MS = 1000;
const TIMEOUT_MS = 30_000;
/** @type {Record<string, string>} The shape that stands for each outcome of a run. */
const MARKS = { running: 'left', succeeded: 'alive', failed: 'dead', lost: 'suspect' };
/** @type {[string, number][]} The units of a period, with their milliseconds. */
const UNITS = [['d', 86_400_000], ['h', 3_600_000], ['min', 60_000], ['s', 1000]];

export class LocksView {
  #query = '';
  #jobQuery = '';
  /** @type {?Council} */
  #council = null;
  #failure = '';
  /** @type {?AbortController} */
  #polling = null;
  #model;
  /** @type {Listing<Held>} */
  #listing;
  /** @type {Listing<Run>} */
  #jobs;

  /** @param {import('./views.js').Context} context */
  constructor({ model, onChange }) {
    this.#model = model;
    this.#listing = new Listing({
      view: 'locks',
      columns: ['Name', 'Holder', 'Fence', 'Value', 'Waiting'],
      keyOf: ({ kind, name, among }) => JSON.stringify([kind, name, among]),
      cellsOf: cells,
      onSearch: (query) => onChange({ query }),
    });
    this.#jobs = new Listing({
      view: 'jobs',
      columns: ['Job', 'Period', 'Last result', 'Member', 'Began', 'Last success'],
      keyOf: ({ name }) => name,
      cellsOf: jobCells,
      onSearch: (query) => {
        this.#jobQuery = query;
        this.#renderJobs();
      },
    });
  }

  /** @param {import('./views.js').Wanted} wanted */
  show({ query }) {
    this.#query = query;
    this.#listing.setSearch(query);
    this.#start();
    this.#render();
  }

  hide() {
    this.#polling?.abort();
    this.#polling = null;
    this.#council = null;
    this.#failure = '';
    this.#listing.show([]);
    this.#renderJobs();
  }

  /** @param {import('./views.js').Changed} changed */
  update({ status }) {
    if (!status || this.#polling !== null) return;
    this.#start();
    this.#render();
  }

  /** Starts to poll once the agent reports a council. */
  #start() {
    if (this.#polling !== null || !(this.#model.status?.voters?.length > 0)) return;
    this.#polling = new AbortController();
    void this.#poll(this.#polling.signal);
  }

  /** @param {AbortSignal} signal */
  async #poll(signal) {
    while (!signal.aborted) {
      try {
        /** @type {Council} */
        const council = await getJson('/v1/council', { signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]) });
        council.held.sort((a, b) => b.waiters.length - a.waiters.length);
        council.runs.sort((a, b) => trouble(b) - trouble(a));
        [this.#council, this.#failure] = [council, ''];
      } catch (error) {
        if (signal.aborted) return;
        // An old list would name holders that may have lost their locks.
        [this.#council, this.#failure] = [null, explain(error)];
      }
      this.#render();
      await pause(pauseAfter(this.#council), signal);
    }
  }

  #render() {
    const council = this.#council;
    const shown = council?.held.filter(matching(this.#query, texts)) ?? [];
    this.#listing.show(shown);
    showNotice('locks', ...this.#notice(shown));
    this.#renderJobs();
    byId('council').hidden = council === null;
    if (council === null) return;
    setText(byId('council-state'), council.leader === null ? 'no majority' : `updated every ${Math.round(pauseAfter(council) / 1000)} s`);
    showChildren(byId('voters'), council.voters.map((voter) => voterItem(voter, council.leader)));
  }

  #renderJobs() {
    const runs = this.#council?.runs ?? [];
    const troubled = runs.filter((run) => trouble(run) > 0).length;
    byId('jobs').hidden = runs.length === 0;
    setText(byId('jobs-state'), troubled === 0 ? 'no problems' : `${grouped(troubled)} with a problem`);
    this.#jobs.show(runs.filter(matching(this.#jobQuery, ({ name, member, outcome, overdue }) => [name, member, outcome, overdue ? 'overdue' : ''])));
  }

  /**
   * @param {Held[]} shown
   * @returns {[string, string?]} a sentence and a command
   */
  #notice(shown) {
    const council = this.#council;
    if (this.#failure !== '') return [`${this.#failure} Trying again every second.`];
    if (this.#model.status === null) return ['Waiting for the agent.'];
    if (this.#polling === null) return ['Locks need a council, and this cluster has none. To found one, start three agents with --state, and name them:', 'mingle council init NAME NAME NAME'];
    if (council === null) return ['Asking the voters.'];
    if (council.leader === null) return ['This agent cannot reach a majority of the voters, so the holders are unknown. Start or reconnect the missing voters. If they are gone for good, read:', 'mingle council recover --help'];
    if (council.held.length === 0) return ['No lock or election has a holder. To run a command while holding a lock:', 'mingle lock backup -- sleep 60'];
    return [shown.length === 0 ? 'No lock matches the filter.' : ''];
  }
}

/**
 * @param {?Council} council
 * @returns {number} milliseconds
 */
function pauseAfter(council) {
  return PAUSE_MS + (council === null ? 0 : council.held.length + council.runs.length);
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
 * @returns {number} 2 if the job is overdue, 1 if its last run has failed or is lost, and else 0
 */
function trouble({ overdue, outcome }) {
  return overdue ? 2 : Number(outcome === 'failed' || outcome === 'lost');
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
    [mark(overdue && outcome === 'succeeded' ? 'suspect' : MARKS[outcome]), spell(outcome)],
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

/**
 * @param {Voter} voter
 * @param {?string} leader
 * @returns {HTMLElement}
 */
function voterItem({ name, problem }, leader) {
  const role = problem ?? (name === leader ? 'leader' : 'votes');
  return element('li', {}, mark(problem === null ? 'alive' : 'suspect'), element('p', {}, memberLink(name), ' ', element('span', { class: 'note' }, legible(role))));
}
