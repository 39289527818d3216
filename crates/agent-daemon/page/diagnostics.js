// @ts-check
// The view of the gossip protocol: its figures, their charts, and this agent's link to each member.

import { addressOf } from './address.js';
import { getJson } from './api.js';
import { statusWord } from './badges.js';
import { bearingsOf, FAR_MS } from './bearings.js';
import { Charts } from './charts.js';
import { byId, element, mark, showChildren } from './dom.js';
import { Listing, matching, memberLink } from './listing.js';
import { NetworkMap } from './map.js';
import { comparator } from './order.js';
import { paced } from './pace.js';
import { counted, linkWords, milliseconds } from './text.js';

/** @typedef {import('./condition.js').Member} Member */

/** The most members that the map redraws in one step. */
const MAX_MOVED = 600;
const BEARINGS_PAUSE_MS = 60_000;
const REDRAW_MS = 1000;
const byName = comparator({ column: 'name', descending: false });

export class DiagnosticsView {
  #query = '';
  #charts = new Charts();
  #map = new NetworkMap({ onSelect: (/** @type {string} */ name) => location.assign(addressOf({ view: 'members', selected: name })) });
  /** @type {Set<string>} The members that changed since the map was last drawn. */
  #moved = new Set();
  #moveSoon = paced(() => this.#move());
  #listSoon = paced(() => this.#list(), REDRAW_MS);
  /** The time from which the coordinates are fetched again. */
  #nextBearings = 0;
  #model;
  /** @type {Listing<Member>} */
  #listing;

  /** @param {import('./views.js').Context} context */
  constructor({ model, onChange }) {
    this.#model = model;
    this.#listing = new Listing({
      view: 'diagnostics',
      columns: ['Name', 'Status', 'RTT', 'Incarnation', 'Link'],
      keyOf: ({ name }) => name,
      cellsOf: cells,
      onSearch: (query) => onChange({ query }),
    });
  }

  /** @param {import('./views.js').Wanted} wanted */
  show({ query }) {
    this.#query = query;
    this.#listing.setSearch(query);
    this.#list();
    this.#rebuildMap();
    this.#showStatus();
  }

  hide() {
    this.#moved.clear();
  }

  /** @param {import('./views.js').Changed} changed */
  update({ everything, self, names, rtts, status }) {
    if (everything || self) this.#rebuildMap();
    for (const name of rtts ? [...names, ...this.#model.members.keys()] : names) this.#moved.add(name);
    if (everything || this.#moved.size > 0) this.#listSoon();
    if (this.#moved.size > 0) this.#moveSoon();
    if (status) this.#showStatus();
  }

  #list() {
    /** @type {Member[]} */
    const members = [...this.#model.members.values()].filter(matching(this.#query, ({ name }) => [name]));
    this.#listing.show(members.sort((a, b) => Number(b.degraded !== null) - Number(a.degraded !== null) || byName(a, b)));
  }

  #rebuildMap() {
    this.#map.rebuild(this.#model.members, this.#model.self?.name ?? null);
  }

  #move() {
    const turn = new Set([...this.#moved].slice(0, MAX_MOVED));
    for (const name of turn) this.#moved.delete(name);
    this.#map.update(turn);
    if (this.#moved.size > 0) this.#moveSoon();
  }

  #showStatus() {
    if (this.#model.status === null) return;
    const { view, health, missing } = this.#model.status;
    judge('agreement', view.told === 0 ? 'no reports yet' : `agreed by ${view.agreeing} of ${view.told}`, view.told === 0 ? null : view.agreeing === view.told);
    judge('health-score', String(health), health === 0);
    const sought = [[missing.failed, 'dead member'], [missing.seeds, 'seed'], [missing.remembered, 'former member']].filter(([number]) => number > 0);
    judge('missing', sought.map(([number, noun]) => counted(number, noun)).join(', ') || 'none', sought.length === 0);
    this.#charts.render(this.#model.samples);
    void this.#fetchBearings();
  }

  /** Fetches the coordinates, but only if they can change the map. The agent queries other members for them. */
  async #fetchBearings() {
    const { self, members } = this.#model;
    if (self === null || performance.now() < this.#nextBearings) return;
    if (![...members.values()].some((member) => (member.rtt_ms ?? 0) >= FAR_MS)) return;
    this.#nextBearings = performance.now() + BEARINGS_PAUSE_MS;
    try {
      this.#map.turn(bearingsOf((await getJson('/v1/coordinates')).coordinates, self.name));
    } catch {
      // The members keep their directions.
    }
  }
}

/**
 * @param {Member} member
 * @returns {import('./listing.js').Content[][]}
 */
function cells(member) {
  const { name, condition, rtt_ms: rtt, incarnation, degraded } = member;
  return [
    [element('span', { class: 'subject' }, memberLink(name))],
    [mark(condition), statusWord(member)],
    [milliseconds(rtt) || null],
    [String(incarnation)],
    [degraded && element('span', { title: `packet loss since ${degraded.since}` }, mark('degraded'), linkWords(degraded))],
  ];
}

/**
 * Shows a figure with a symbol for good or bad.
 * @param {string} id
 * @param {string} text
 * @param {?boolean} isGood null while that is unknown
 */
function judge(id, text, isGood) {
  showChildren(byId(id), [mark(isGood === null ? 'unknown' : isGood ? 'healthy' : 'warning'), element('span', {}, text)]);
}
