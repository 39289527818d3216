// @ts-check
// The view of the services, with the instances of one and the output of their checks.

import { addressOf } from './address.js';
import { explain, getJson, pause, Refusal } from './api.js';
import { byId, element, mark, setText, showChildren } from './dom.js';
import { Listing, matching, memberLink, showNotice } from './listing.js';
import { grouped, legible, spell } from './text.js';

/**
 * @typedef {'passing' | 'warning' | 'draining' | 'critical'} Status
 * @typedef {{name: string, last_known: number, tags: string[]} & Record<Status, number>} Service
 * @typedef {{id: string, member: string, address: string, status: Status, reason: ?string}} Instance
 * @typedef {{kind: string, status: Status, output: string}} Check
 * @typedef {{instance: Instance, checks: ?Check[], unknown: ?string}} Checked
 */

/** @type {Record<Status, string>} The shape that stands for each status. */
const MARKS = { passing: 'alive', warning: 'suspect', draining: 'left', critical: 'dead' };
/** The most lines to show of the output of a check. */
const MAX_LINES = 5;
const STATUSES = /** @type {Status[]} */ (Object.keys(MARKS));
/** The agent asks no more members for their checks. */
const MAX_INSTANCES = 32;
const PAUSE_MS = 1000;
const TIMEOUT_MS = 10_000;

export class ServicesView {
  #query = '';
  /** @type {?string} */
  #chosen = null;
  /** @type {?Service[]} */
  #services = null;
  #failure = '';
  /** @type {?AbortController} */
  #polling = null;
  /** @type {Listing<Service>} */
  #listing;

  /** @param {import('./views.js').Context} context */
  constructor({ onChange }) {
    this.#listing = new Listing({
      view: 'services',
      columns: ['Name', 'Instances', 'Tags'],
      keyOf: ({ name }) => name,
      cellsOf: (service) => this.#cells(service),
      onSearch: (query) => onChange({ query }),
    });
    byId('instances-close').addEventListener('click', () => onChange({ key: null }));
  }

  /** @param {import('./views.js').Wanted} wanted */
  show({ query, key }) {
    this.#query = query;
    this.#listing.setSearch(query);
    if (this.#polling === null || key !== this.#chosen) {
      this.#chosen = key;
      this.#polling?.abort();
      this.#polling = new AbortController();
      showInstances(key, [], 'asking');
      void this.#poll(this.#polling.signal);
    }
    this.#render();
  }

  hide() {
    this.#polling?.abort();
    [this.#polling, this.#services, this.#failure] = [null, null, ''];
    this.#listing.show([]);
  }

  update() {}

  /** @param {AbortSignal} stop */
  async #poll(stop) {
    while (!stop.aborted) {
      const signal = AbortSignal.any([stop, AbortSignal.timeout(TIMEOUT_MS)]);
      try {
        /** @type {Service[]} */
        const services = await getJson('/v1/services', { signal });
        services.sort((a, b) => trouble(b) - trouble(a));
        [this.#services, this.#failure] = [services, ''];
        this.#render();
        if (this.#chosen !== null) showInstances(this.#chosen, await instancesOf(this.#chosen, signal), 'none');
      } catch (error) {
        if (stop.aborted) return;
        // An old list would show instances as passing that may be dead.
        [this.#services, this.#failure] = [null, explain(error)];
        this.#render();
        showInstances(this.#chosen, [], 'unknown');
      }
      await pause(PAUSE_MS, stop);
    }
  }

  #render() {
    const shown = this.#services?.filter(matching(this.#query, ({ name, tags }) => [name, ...tags])) ?? [];
    this.#listing.show(shown);
    showNotice('services', ...this.#notice(shown));
  }

  /**
   * @param {Service[]} shown
   * @returns {[string, string?]} a sentence and a command
   */
  #notice(shown) {
    if (this.#failure !== '') return [`${this.#failure} Trying again every second.`];
    if (this.#services === null) return ['Waiting for the agent.'];
    if (this.#services.length === 0) return ['No member offers a service. To offer one:', 'mingle services add web:8080,http=/healthz'];
    if (this.#services.some((service) => service.last_known > 0)) return ['This agent is cut off. It shows the last known status of silent members, for five minutes at most.'];
    return [shown.length === 0 ? 'No service matches the filter.' : ''];
  }

  /**
   * @param {Service} service
   * @returns {import('./listing.js').Content[][]}
   */
  #cells(service) {
    const href = addressOf({ view: 'services', query: this.#query, key: service.name });
    const counts = STATUSES.filter((status) => service[status] > 0).map((status) => element('span', { class: 'count' }, mark(MARKS[status]), `${grouped(service[status])} ${status}`));
    return [
      [element('a', { class: 'subject', href, 'aria-current': service.name === this.#chosen && 'true' }, spell(service.name))],
      counts.flatMap((count, place) => [place === 0 ? null : ' ', count]),
      [service.tags.length === 0 ? null : element('bdi', { class: 'content' }, service.tags.map(spell).join(', '))],
    ];
  }
}

/**
 * @param {Service} service
 * @returns {number} 2 if no instance gets traffic, 1 if some fail, and else 0
 */
function trouble({ passing, warning, critical }) {
  return Number(passing + warning === 0) + Number(warning + critical > 0);
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<Checked[]>} the worst first
 */
async function instancesOf(name, signal) {
  try {
    return await getJson(`/v1/services/${encodeURIComponent(name)}/why?hosts`, { signal });
  } catch (error) {
    if (error instanceof Refusal && error.status === 404) return [];
    throw error;
  }
}

/**
 * @param {?string} name
 * @param {Checked[]} instances
 * @param {string} instead what to say if there is no instance
 */
function showInstances(name, instances, instead) {
  byId('instances').hidden = name === null;
  setText(byId('instances-title'), spell(name ?? ''));
  const count = instances.length > MAX_INSTANCES ? `the worst ${MAX_INSTANCES} of ${grouped(instances.length)}` : 'worst first';
  setText(byId('instances-state'), instances.length === 0 ? instead : count);
  showChildren(byId('instances-list'), instances.slice(0, MAX_INSTANCES).map(instanceItem));
}

/**
 * @param {Checked} checked
 * @returns {HTMLElement}
 */
function instanceItem({ instance, checks, unknown }) {
  const { id, member, address, status, reason } = instance;
  const notes = [reason ?? unknown, ...(checks ?? []).flatMap(({ kind, output }) => (output === '' ? [] : `${kind}: ${output}`.split(/\r?\n/, MAX_LINES)))].filter((note) => note !== null);
  const head = element('p', {}, memberLink(member), `: ${spell(id)} at ${address} is ${status}`);
  return element('li', {}, mark(MARKS[status]), element('div', {}, head, ...notes.map((note) => element('p', { class: 'note' }, element('bdi', {}, legible(note))))));
}
