// The timeline: each decision with its reason, newest first.

import { arrange, byId, element, mark, shortened } from './dom.js';
import { stateOf, textOf } from './decisions.js';
import { clock, counted, fullTime, spell } from './text.js';

/**
 * The number of entries that are added at a time, at first and whenever the
 * reader scrolls to the end.
 */
const CHUNK = 50;

export class Timeline {
  #list = byId('timeline-list');
  #scroller = byId('timeline-scroller');
  #only = byId('timeline-only');
  #items = new WeakMap();
  #entries = [];
  #shown = CHUNK;
  #selected = null;
  #isOnly = false;
  #now;
  #onSelect;

  constructor({ onSelect, onOnly, now }) {
    this.#onSelect = onSelect;
    this.#now = now;
    this.#only.addEventListener('click', () => onOnly(!this.#isOnly));
    const more = () => this.#showMore();
    this.#scroller.addEventListener('scroll', more, { passive: true });
    document.addEventListener('scroll', more, { passive: true });
  }

  /** Shows these entries, which are sorted oldest first. */
  render(entries) {
    this.#entries = entries;
    const nodes = [];
    for (let place = entries.length - 1; place >= 0 && nodes.length < this.#shown; place -= 1) {
      if (this.#isWanted(entries[place])) nodes.push(this.#item(entries[place]));
    }
    arrange(this.#list, nodes);
    byId('timeline-nothing').hidden = nodes.length > 0;
  }

  select(name, isOnly) {
    const wasFiltered = this.#isFiltered();
    this.#selected = name;
    this.#isOnly = isOnly;
    this.#only.toggleAttribute('disabled', name === null);
    this.#only.setAttribute('aria-pressed', String(isOnly && name !== null));
    if (wasFiltered || this.#isFiltered()) this.#shown = CHUNK;
    this.render(this.#entries);
  }

  #isFiltered() {
    return this.#isOnly && this.#selected !== null;
  }

  /** Returns `true` if the filter admits an entry. Entries about the page itself always pass. */
  #isWanted(entry) {
    return !this.#isFiltered() || entry.name === this.#selected || entry.key.startsWith('mark ');
  }

  #item(entry) {
    const made = this.#items.get(entry) ?? this.#make(entry);
    this.#items.set(entry, made);
    return made;
  }

  #make({ at, decision, name, kind, attempt }) {
    return element('li', { 'data-kind': kind },
      timeOf(at, this.#now()),
      mark(stateOf(decision)),
      element('p', {}, this.#subject(name, kind), ' ', textOf(decision), repeated(decision), attempted(attempt, this.#now())));
  }

  #subject(name, kind) {
    if (name === null) return element('span', { class: 'self' }, titleOf(kind));
    const label = spell(name);
    const button = element('button', { type: 'button', class: 'link', title: label, 'aria-label': label }, shortened(label));
    button.addEventListener('click', () => this.#onSelect(name));
    return button;
  }

  #showMore() {
    const end = Math.min(this.#scroller.getBoundingClientRect().bottom, innerHeight);
    const isNear = this.#list.getBoundingClientRect().bottom < end + 400;
    if (!isNear || this.#list.childElementCount < this.#shown) return;
    this.#shown += CHUNK;
    this.render(this.#entries);
  }
}

function titleOf(kind) {
  return ['gap', 'lost', 'back', 'restarted'].includes(kind) ? 'the web UI' : 'this agent';
}

/** Creates the time of a decision, with the full time as a tooltip. */
export function timeOf(at, now) {
  return element('time', { datetime: at, title: fullTime(at) }, clock(at, now));
}

/** Creates the number of times that a decision was made, if more than once. */
export function repeated({ times, first, at }) {
  return times > 1 ? element('span', { class: 'times', title: `first at ${first}, last at ${at}` }, ` ×${times}`) : null;
}

/**
 * Creates a note about the attempts to reach a member since it was declared
 * dead, if there were any.
 */
export function attempted(attempt, now) {
  if (!attempt) return null;
  const times = counted(attempt.times, 'attempt');
  return element('span', { class: 'attempted', title: textOf(attempt) }, ` (${times} to reconnect since ${clock(attempt.first, now)})`);
}
