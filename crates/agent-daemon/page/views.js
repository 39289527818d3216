// @ts-check
// Switches between the views. Only the view that the reader sees may open a stream, because a
// browser opens at most six connections to the agent, for all its tabs together.

import { addressOf, PARTS, VIEWS } from './address.js';
import { DiagnosticsView } from './diagnostics.js';
import { byId, element, setAttribute } from './dom.js';
import { EventsView } from './events.js';
import { LocksView } from './locks.js';
import { Overview } from './overview.js';
import { ServicesView } from './services.js';
import { StoreView } from './store.js';

/**
 * @typedef {{view: string, query: string, store: string, prefix: string, key: ?string}} Wanted
 *   The fields of the address that the views read.
 * @typedef {{names: Set<string>} & Record<'everything' | 'self' | 'rtts' | 'status' | 'entries' | 'health', boolean>} Changed
 * @typedef {{model: import('./model.js').Model, health: import('./health.js').Health, onChange: (change: Partial<Wanted>) => void}} Context
 * @typedef {{show(wanted: Wanted): void, hide(): void, update(changed: Changed): void}} View
 */

export class Views {
  /** @type {?View} */
  #active = null;
  /** @type {Record<string, View>} The members need no entry, because their stream also feeds the header. */
  #views;
  #tabs = VIEWS.map((view) => ({ view, link: element('a', { href: addressOf({ view }) }, capitalized(view)) }));
  #parts;
  #wanted;

  /**
   * @param {Wanted} wanted the state of the address, which the caller keeps up to date
   * @param {Context} context
   */
  constructor(wanted, context) {
    this.#wanted = wanted;
    this.#views = {
      overview: new Overview(context),
      services: new ServicesView(context),
      locks: new LocksView(context),
      store: new StoreView(context),
      events: new EventsView(context),
      diagnostics: new DiagnosticsView(context),
    };
    this.#parts = PARTS.map((view) => ({ view, button: element('button', { type: 'button' }, view === 'members' ? 'List' : capitalized(view)) }));
    for (const { view, button } of this.#parts) button.addEventListener('click', () => context.onChange({ view }));
    for (const { view, link } of this.#tabs) byId(view === 'diagnostics' ? 'tools' : 'views').append(link);
    byId('parts').append(...this.#parts.map(({ button }) => button));
  }

  /** The name of the view that is shown. */
  get name() {
    return PARTS.includes(this.#wanted.view) ? 'members' : this.#wanted.view;
  }

  /** Shows the view that the address names. */
  show() {
    const { name } = this;
    if (document.body.dataset.shows !== this.#wanted.view) scrollTo(0, 0);
    document.body.dataset.shows = this.#wanted.view;
    for (const { view, link } of this.#tabs) {
      byId(view).hidden = view !== name;
      setAttribute(link, 'aria-current', view === name && 'page');
      // Each tab leads back to the place where the reader left its view.
      if (view === name) setAttribute(link, 'href', addressOf(this.#wanted));
    }
    for (const { view, button } of this.#parts) setAttribute(button, 'aria-current', view === this.#wanted.view && 'true');
    const active = document.hidden ? null : (this.#views[name] ?? null);
    if (active !== this.#active) this.#active?.hide();
    this.#active = active;
    active?.show(this.#wanted);
  }

  /** @param {Changed} changed */
  update(changed) {
    this.#active?.update(changed);
  }
}

/**
 * @param {string} word
 * @returns {string}
 */
function capitalized(word) {
  return word[0].toUpperCase() + word.slice(1);
}
