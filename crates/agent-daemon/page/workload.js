// @ts-check
// The part of a member's panel that lists its problems, services, checks and locks.

import { addressOf } from './address.js';
import { loadChecks, loadInstancesOn } from './catalogue.js';
import { element, setText, showChildren } from './dom.js';
import { instanceItem } from './instance-item.js';
import { serviceLink } from './listing.js';
import { Poller } from './poller.js';
import { problemItem } from './problem-item.js';
import { counted, grouped, spell } from './text.js';

/**
 * @typedef {import('./catalogue.js').Instance} Instance
 * @typedef {import('./catalogue.js').Checked} Checked
 */

/** The most instances, and the most locks, to list. */
const MAX_ITEMS = 32;
const INSTANCES_PAUSE_MS = 1000;
const CHECKS_PAUSE_MS = 5000;
/** The extra pause for each instance whose checks the agent fetched from another member. */
const CHECK_COST_MS = 50;

export class Workload {
  #problems = element('ul', { class: 'problems', 'aria-label': 'Problems' });
  #services = createSection('member-services', 'Services and checks');
  #locks = createSection('member-locks', 'Locks and elections');
  node = element('div', {}, this.#problems, this.#services.node, this.#locks.node);
  /** @type {?string} */
  #name = null;
  /** The statuses for which the checks were last requested. */
  #statuses = '';
  /** @type {Poller<{instances: Instance[], costMs: number}>} */
  #instances = new Poller({
    load: (signal, name) => loadInstancesOn(name, signal),
    pauseAfter: ({ costMs }) => INSTANCES_PAUSE_MS + costMs,
    onChange: () => this.#takeInstances(),
  });
  /** @type {Poller<Checked[]>} Separate from the instances, because a slow member delays it. */
  #checks = new Poller({
    load: (signal) => loadChecks([...new Set(this.#shown().map(({ service }) => service))], signal),
    pauseAfter: (all) => CHECKS_PAUSE_MS + CHECK_COST_MS * all.filter(({ checks }) => checks !== null).length,
    onChange: () => this.#renderServices(),
  });
  #health;

  /** @param {import('./health.js').Health} health */
  constructor(health) {
    this.#health = health;
  }

  /** @param {?string} name the member to show, or null to stop polling */
  show(name) {
    this.#name = name;
    this.#instances.follow(name);
    this.#takeInstances();
    this.update();
  }

  /** Redraws the parts that come from the cluster's health. */
  update() {
    const name = this.#name;
    if (name === null) return;
    // The list of services already shows their problems.
    const problems = this.#health.report().problems.filter(({ subject: { type, names }, members }) => type !== 'service' && (type === 'member' ? names : members).includes(name));
    showChildren(this.#problems, problems.map((problem) => problemItem(problem, name)));
    this.#renderLocks(name);
  }

  /** @returns {Instance[]} */
  #shown() {
    return this.#instances.value?.instances.slice(0, MAX_ITEMS) ?? [];
  }

  #takeInstances() {
    const statuses = JSON.stringify(this.#shown().map(({ id, status }) => [id, status]));
    if (statuses !== this.#statuses) this.#checks.refresh();
    this.#statuses = statuses;
    this.#checks.follow(this.#instances.value === null ? null : this.#name);
    this.#renderServices();
  }

  #renderServices() {
    const own = this.#checks.value?.filter(({ instance }) => instance.member === this.#name);
    showChildren(this.#services.list, this.#shown().map((instance) => {
      // Checks from before a change of status would contradict the instance.
      const checked = own?.find(({ instance: { id, status } }) => id === instance.id && status === instance.status);
      return instanceItem({ checks: null, unknown: this.#checks.failure || null, ...checked, instance }, serviceLink(instance.service));
    }));
    const { value, failure } = this.#instances;
    setText(this.#services.note, value === null ? failure || 'Loading…' : lengthNote(value.instances.length, 'No services are registered on this member.'));
  }

  /** @param {string} name */
  #renderLocks(name) {
    const { value: council, failure } = this.#health.council;
    const all = council?.held ?? [];
    const own = [...all.filter(({ holder }) => holder.member === name), ...all.filter(({ holder, waiters }) => holder.member !== name && waiters.includes(name))];
    showChildren(this.#locks.list, own.slice(0, MAX_ITEMS).map((held) => lockItem(held, name)));
    const { note } = this.#locks;
    if (this.#health.hasCouncil === false) setText(note, 'None, because this cluster has no council.');
    else if (council === null) setText(note, failure || 'Loading…');
    else if (council.leader === null) setText(note, 'Unknown, because this agent cannot reach a quorum.');
    else setText(note, lengthNote(own.length, 'This member is not holding or waiting for any lock.'));
  }
}

/**
 * @param {string} id
 * @param {string} title
 * @returns {{node: HTMLElement, list: HTMLElement, note: HTMLElement}}
 */
function createSection(id, title) {
  const [list, note] = [element('ul', { class: 'lines' }), element('p', { class: 'note' })];
  return { node: element('section', { id, class: 'workload' }, element('h3', {}, title), list, note), list, note };
}

/**
 * @param {number} total
 * @param {string} ifEmpty
 * @returns {string}
 */
function lengthNote(total, ifEmpty) {
  if (total === 0) return ifEmpty;
  return total > MAX_ITEMS ? `Showing the first ${MAX_ITEMS} of ${grouped(total)}.` : '';
}

/**
 * @param {import('./council.js').Held} held
 * @param {string} member
 * @returns {HTMLElement}
 */
function lockItem({ kind, name, holder, waiters }, member) {
  const holding = `${kind === 'lock' ? 'holder' : 'leader'}${waiters.length === 0 ? '' : `, ${counted(waiters.length, 'waiter')}`}`;
  const role = holder.member === member ? holding : `waiting, position ${waiters.indexOf(member) + 1}`;
  const link = element('a', { class: 'subject', href: addressOf({ view: 'locks', query: name }) }, element('bdi', {}, spell(name)));
  return element('li', { class: 'spread' }, link, ' ', element('span', { class: 'note' }, spell(kind)), ' ', element('span', { class: 'verdict' }, role));
}
