// @ts-check
// The table of the views for services, events, entries and locks. It has a search field, and shows one
// page of rows at a time.

import { addressOf } from './address.js';
import { arrange, byId, element, setAttribute, setText, shortened } from './dom.js';
import { grouped, spell } from './text.js';

const PAGE_ROWS = 100;

/** @typedef {Node | string | null} Content */

/**
 * @template Item
 * @typedef {object} Shape
 * @property {string} view the name of the view, which begins the IDs of its elements
 * @property {string[]} columns the headings
 * @property {(item: Item) => string} keyOf returns the identity of a row
 * @property {(item: Item) => Content[][]} cellsOf returns the content of each column
 * @property {(text: string) => void} onSearch
 */

/** @template Item */
export class Listing {
  /** @type {Item[]} */
  #items = [];
  /** @type {Map<string, HTMLElement>} */
  #rows = new Map();
  #page = 0;
  #body = element('tbody', { role: 'rowgroup' });
  #count = element('span', { class: 'shown' });
  #previous = this.#turner('Previous', -1);
  #next = this.#turner('Next', 1);
  #shape;
  #table;
  #search;
  #scroller;

  /** @param {Shape<Item>} shape */
  constructor(shape) {
    const { view, columns, onSearch } = shape;
    this.#shape = shape;
    const headings = columns.map((column) => element('th', { role: 'columnheader', scope: 'col' }, column));
    const head = element('thead', { role: 'rowgroup' }, element('tr', { role: 'row' }, ...headings));
    this.#table = element('table', { role: 'table', class: 'listing', 'aria-labelledby': `${view}-title`, hidden: true }, head, this.#body);
    this.#scroller = byId(`${view}-scroller`);
    this.#scroller.prepend(this.#table);
    this.#search = /** @type {HTMLInputElement} */ (byId(`${view}-search`));
    this.#search.after(element('span', { class: 'pager' }, this.#count, this.#previous, this.#next));
    this.#search.addEventListener('input', () => {
      this.#page = 0;
      onSearch(this.#search.value);
    });
    // A busy cluster changes the count all the time, so it is only read aloud during a search.
    this.#search.addEventListener('focus', () => setAttribute(this.#count, 'aria-live', 'polite'));
    this.#search.addEventListener('blur', () => setAttribute(this.#count, 'aria-live', null));
  }

  /**
   * Fills the search field. Another text than before leads to the first page.
   * @param {string} text
   */
  setSearch(text) {
    if (this.#search.value === text) return;
    this.#search.value = text;
    this.rewind();
  }

  /** Returns to the first page. */
  rewind() {
    this.#page = 0;
  }

  /** @param {Item[]} items */
  show(items) {
    this.#items = items;
    const last = Math.max(Math.ceil(items.length / PAGE_ROWS) - 1, 0);
    const page = Math.min(this.#page, last);
    const first = page * PAGE_ROWS;
    const shown = items.slice(first, first + PAGE_ROWS);
    const hadFocus = this.#body.contains(document.activeElement);
    this.#rows = new Map(shown.map((item) => [this.#shape.keyOf(item), this.#row(item)]));
    arrange(this.#body, [...this.#rows.values()]);
    if (hadFocus && !this.#body.contains(document.activeElement)) this.#scroller.focus({ preventScroll: true });
    this.#table.hidden = items.length === 0;
    setText(this.#count, last === 0 ? `${items.length} shown` : `${grouped(first + 1)}–${grouped(first + shown.length)} of ${grouped(items.length)}`);
    this.#previous.hidden = this.#next.hidden = last === 0;
    // A button with the attribute `disabled` would lose the focus.
    setAttribute(this.#previous, 'aria-disabled', String(page === 0));
    setAttribute(this.#next, 'aria-disabled', String(page === last));
  }

  /**
   * Returns the row of an item. Cells that have not changed stay, with their focus and selected text.
   * @param {Item} item
   * @returns {HTMLElement}
   */
  #row(item) {
    const { columns, keyOf, cellsOf } = this.#shape;
    const cells = cellsOf(item).map((content, place) => element('td', { role: 'cell', 'data-column': columns[place] }, ...content));
    const row = this.#rows.get(keyOf(item));
    if (row === undefined) return element('tr', { role: 'row' }, ...cells);
    for (const [place, cell] of cells.entries()) if (!row.children[place].isEqualNode(cell)) row.children[place].replaceWith(cell);
    return row;
  }

  /**
   * @param {string} label
   * @param {number} step
   * @returns {HTMLElement}
   */
  #turner(label, step) {
    const button = element('button', { type: 'button', class: 'quiet', hidden: true }, label);
    button.addEventListener('click', () => {
      if (button.ariaDisabled === 'true') return;
      this.#page = Math.min(this.#page, Math.ceil(this.#items.length / PAGE_ROWS) - 1) + step;
      this.show(this.#items);
      this.#scroller.scrollTo(0, 0);
    });
    return button;
  }
}

/**
 * Creates a link to the details of a member.
 * @param {string} name
 * @returns {HTMLElement}
 */
export function memberLink(name) {
  const label = spell(name);
  return element('a', { class: 'member', href: addressOf({ view: 'members', selected: name }), title: label, 'aria-label': label }, shortened(label));
}

/**
 * Creates a link to the instances of a service.
 * @param {string} name
 * @returns {HTMLElement}
 */
export function serviceLink(name) {
  return element('a', { class: 'subject', href: addressOf({ view: 'services', key: name }) }, spell(name));
}

/**
 * Shows the notice of a view, and a command that helps. An empty sentence removes the notice.
 * @param {string} view
 * @param {string} sentence
 * @param {string} [command]
 */
export function showNotice(view, sentence, command = '') {
  const notice = byId(`${view}-notice`);
  if (notice.textContent === sentence + command) return;
  notice.replaceChildren();
  if (sentence !== '') notice.append(element('p', {}, sentence));
  if (command !== '') notice.append(element('pre', {}, element('code', {}, command)));
}

/**
 * Returns a filter that accepts an item if each word of the query occurs in one of its texts.
 * @template Item
 * @param {string} query
 * @param {(item: Item) => string[]} textsOf
 * @returns {(item: Item) => boolean}
 */
export function matching(query, textsOf) {
  const words = query.toLowerCase().split(/\s+/).filter((word) => word !== '');
  return (item) => words.every((word) => textsOf(item).some((text) => text.toLowerCase().includes(word)));
}
