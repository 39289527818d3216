// The state toggles and the search field above the table.

import { CONDITIONS } from './condition.js';
import { byId, element, mark, setAttribute, setText } from './dom.js';

export class Filters {
  #toggles;
  #search = /** @type {HTMLInputElement} */ (byId('members-search'));

  /** `onStates` receives the set of selected states, `onQuery` the search text. */
  constructor({ onStates, onQuery }) {
    this.states = new Set();
    this.#toggles = CONDITIONS.map((state) => this.#toggle(state, onStates));
    byId('state-toggles').append(...this.#toggles.map(({ button }) => button));
    this.#search.addEventListener('input', () => onQuery(this.#search.value));
  }

  show({ states, query }) {
    this.states = new Set(states);
    for (const { button, state } of this.#toggles) setAttribute(button, 'aria-pressed', String(states.has(state)));
    if (this.#search.value !== query) this.#search.value = query;
  }

  showCounts(counts) {
    const alive = counts.alive + counts.healthy + counts.warning + counts.critical;
    for (const { button, count, state } of this.#toggles) {
      setText(count, String(state === 'alive' ? alive : counts[state]));
      // `alive` overlaps three other toggles, so it only appears while checks are unknown or a link selects it.
      button.classList.toggle('redundant', state === 'alive' && counts.alive === 0);
    }
  }

  #toggle(state, onStates) {
    const count = element('span', { class: 'count' }, '0');
    const button = element('button', { type: 'button', class: 'toggle', 'aria-pressed': 'false', 'data-state': state }, mark(state), `${state} `, count);
    button.addEventListener('click', () => {
      if (!this.states.delete(state)) this.states.add(state);
      onStates(new Set(this.states));
    });
    return { button, count, state };
  }
}
