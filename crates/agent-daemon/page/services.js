// @ts-check
// The view of the services, with the instances of one and the output of their checks.

import { addressOf } from './address.js';
import { instanceCounts } from './badges.js';
import { loadChecks, MAX_QUERIED } from './catalogue.js';
import { byId, element, setText, showChildren } from './dom.js';
import { instanceItem } from './instance-item.js';
import { Listing, matching, memberLink, showNotice } from './listing.js';
import { Poller } from './poller.js';
import { grouped, spell } from './text.js';

/** @typedef {import('./catalogue.js').Service} Service */

const PAUSE_MS = 1000;

export class ServicesView {
  #query = '';
  /** @type {?string} */
  #chosen = null;
  /** @type {Poller<import('./catalogue.js').Checked[]>} */
  #instances = new Poller({ load: (signal, name) => loadChecks([name], signal), pauseAfter: () => PAUSE_MS, onChange: () => this.#renderInstances() });
  #catalogue;
  #model;
  /** @type {Listing<Service>} */
  #listing;

  /** @param {import('./views.js').Context} context */
  constructor({ model, health, onChange }) {
    this.#model = model;
    this.#catalogue = health.catalogue;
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
    this.#chosen = key;
    this.#instances.follow(key);
    this.#render();
    this.#renderInstances();
  }

  hide() {
    this.#instances.follow(null);
    this.#listing.show([]);
  }

  /** @param {import('./views.js').Changed} changed */
  update({ health }) {
    if (health) this.#render();
  }

  #renderInstances() {
    const { value, failure } = this.#instances;
    const all = value ?? [];
    byId('instances').hidden = this.#chosen === null;
    setText(byId('instances-title'), spell(this.#chosen ?? ''));
    const order = all.length > MAX_QUERIED ? `the worst ${MAX_QUERIED} of ${grouped(all.length)}` : 'worst first';
    if (value === null) setText(byId('instances-state'), failure === '' ? 'loading' : 'unknown');
    else setText(byId('instances-state'), all.length === 0 ? 'no instances' : order);
    showChildren(byId('instances-list'), all.slice(0, MAX_QUERIED).map((checked) => {
      const name = checked.instance.member;
      return instanceItem(checked, memberLink(name), this.#model.members.get(name));
    }));
  }

  #render() {
    const shown = this.#catalogue.value?.services.filter(matching(this.#query, ({ name, tags }) => [name, ...tags])) ?? [];
    this.#listing.show(shown);
    showNotice('services', ...this.#notice(shown));
  }

  /**
   * @param {Service[]} shown
   * @returns {[string, string?]} a sentence and a command
   */
  #notice(shown) {
    const { value, failure } = this.#catalogue;
    if (failure !== '') return [`${failure} Trying again every second.`];
    if (value === null) return ['Waiting for the agent.'];
    if (value.services.length === 0) return ['No services are registered. To register a service, run:', 'mingle services add web:8080,http=/healthz'];
    if (value.services.some((service) => service.last_known > 0)) return ['This agent is partitioned from the cluster. For up to five minutes, it shows the last known status of unreachable members.'];
    return [shown.length === 0 ? 'No service matches the filter.' : ''];
  }

  /**
   * @param {Service} service
   * @returns {import('./listing.js').Content[][]}
   */
  #cells(service) {
    const href = addressOf({ view: 'services', query: this.#query, key: service.name });
    return [
      [element('a', { class: 'subject', href, 'aria-current': service.name === this.#chosen && 'true' }, spell(service.name))],
      [instanceCounts(service)],
      [service.tags.length === 0 ? null : element('bdi', { class: 'content' }, service.tags.map(spell).join(', '))],
    ];
  }
}
