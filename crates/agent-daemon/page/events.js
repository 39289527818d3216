// @ts-check
// The view of user events and queries. They come from `/v1/watch`, not from `/v1/events`: a client
// there takes one of the few places for listeners, and members would wait for its answer to a query.

import { element, mark } from './dom.js';
import { Listing, matching, memberLink, showNotice } from './listing.js';
import { legible, spell } from './text.js';
import { timeOf } from './timeline.js';

/**
 * @typedef {{from?: string, name: ?string}} Received
 * @typedef {{text: string, user_event?: Received, query?: Received, event_dropped?: Received, handler_failed?: Received}} Decision
 * @typedef {{key: string, at: string, kind: string, decision: Decision}} Message an entry of the model
 */

/** @type {Record<string, string>} */
const PROBLEMS = { event_dropped: 'dropped', events_missed: 'dropped', handler_failed: 'handler failed', not_shown: 'gap', gap: 'gap' };

/** The start of the agent's sentence, which repeats the columns before it. */
const REPEATED = /^(?:sent|received from Serf) the (?:event|query) "(?:[^"\\]|\\.)*"(?: with |, which was dropped: |$)/;

export class EventsView {
  #query = '';
  #model;
  /** @type {Listing<Message>} */
  #listing;

  /** @param {import('./views.js').Context} context */
  constructor({ model, onChange }) {
    this.#model = model;
    this.#listing = new Listing({
      view: 'events',
      columns: ['Time', 'Kind', 'Name', 'From', 'Content'],
      keyOf: ({ key }) => key,
      cellsOf: (message) => cells(message, model.now()),
      onSearch: (query) => onChange({ query }),
    });
  }

  /** @param {import('./views.js').Wanted} wanted */
  show({ query }) {
    this.#query = query;
    this.#listing.setSearch(query);
    this.#render();
  }

  hide() {
    this.#listing.show([]);
  }

  /** @param {import('./views.js').Changed} changed */
  update({ entries }) {
    if (entries) this.#render();
  }

  #render() {
    /** @type {Message[]} */
    const all = this.#model.messages;
    const shown = all.filter(matching(this.#query, texts)).reverse();
    this.#listing.show(shown);
    if (all.length === 0) showNotice('events', 'No events or queries yet. To send an event to all members, run:', 'mingle event deploy v2');
    else showNotice('events', shown.length === 0 ? 'No event matches the filter.' : '');
  }
}

/**
 * @param {Message} message
 * @returns {{kind: string, name: ?string, from: ?string, content: string}}
 */
function describe({ kind, decision }) {
  const received = decision.user_event ?? decision.query ?? decision.event_dropped ?? decision.handler_failed;
  return {
    kind: PROBLEMS[kind] ?? (kind === 'query' ? 'query' : 'event'),
    name: received?.name ?? null,
    from: received?.from || null,
    content: decision.text.replace(REPEATED, ''),
  };
}

/**
 * @param {Message} message
 * @returns {string[]} the texts that the filter searches
 */
function texts(message) {
  return Object.values(describe(message)).map((text) => text ?? '');
}

/**
 * @param {Message} message
 * @param {number} now
 * @returns {import('./listing.js').Content[][]}
 */
function cells(message, now) {
  const { kind, name, from, content } = describe(message);
  return [
    [timeOf(message.at, now)],
    [message.kind in PROBLEMS ? mark('warning') : null, kind],
    [name === null ? null : element('bdi', { class: 'subject' }, spell(name))],
    [from === null ? null : memberLink(from)],
    [content === '' ? null : element('bdi', { class: 'content' }, legible(content))],
  ];
}
