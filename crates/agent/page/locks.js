// @ts-check
// The view of the council: its voters, and the holders and waiters of locks and elections.

import { explain, getJson, pause } from './api.js';
import { byId, element, mark, setText, showChildren } from './dom.js';
import { Listing, matching, memberLink, showNotice } from './listing.js';
import { grouped, legible, spell } from './text.js';

/**
 * @typedef {{member: string, fence: number, value: string}} Holder
 * @typedef {{kind: string, name: string, among: ?string, holder: Holder, waiters: string[]}} Held
 * @typedef {{name: string, problem: ?string}} Voter
 * @typedef {{voters: Voter[], leader: ?string, held: Held[]}} Council
 */

/** The most waiters of one lock that are named. */
const MAX_WAITERS = 5;
/** The pause between two requests. Each lock adds a millisecond, because the leader sends them all. */
const PAUSE_MS = 1000;
const TIMEOUT_MS = 30_000;

export class LocksView {
  #query = '';
  /** @type {?Council} */
  #council = null;
  #failure = '';
  /** @type {?AbortController} */
  #polling = null;
  #model;
  /** @type {Listing<Held>} */
  #listing;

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
    byId('council').hidden = council === null;
    if (council === null) return;
    setText(byId('council-state'), council.leader === null ? 'no majority' : `updated every ${Math.round(pauseAfter(council) / 1000)} s`);
    showChildren(byId('voters'), council.voters.map((voter) => voterItem(voter, council.leader)));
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
  return PAUSE_MS + (council?.held.length ?? 0);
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
 * @param {Voter} voter
 * @param {?string} leader
 * @returns {HTMLElement}
 */
function voterItem({ name, problem }, leader) {
  const role = problem ?? (name === leader ? 'leader' : 'votes');
  return element('li', {}, mark(problem === null ? 'alive' : 'suspect'), element('p', {}, memberLink(name), ' ', element('span', { class: 'note' }, legible(role))));
}
