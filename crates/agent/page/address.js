// Keeps the view, the selection, the filters and the sort order in the page's address, so that a
// link reproduces them.

import { COLUMNS } from './order.js';
import { STATES } from './model.js';

/** The parts of the view of the members. Small screens show one at a time. */
export const PARTS = ['members', 'timeline', 'map', 'vitals'];
const VIEWS = [...PARTS, 'services', 'events', 'store', 'locks'];

/** Parses the address. Fields that are missing or invalid get their defaults. */
export function readAddress() {
  const fields = new URLSearchParams(location.hash.slice(1));
  const sort = fields.get('sort') ?? 'state';
  const column = sort.replace(/^-/, '');
  const states = (fields.get('state') ?? '').split(',').filter((state) => STATES.includes(state));
  const view = VIEWS.includes(fields.get('view')) ? fields.get('view') : 'members';
  return {
    view,
    selected: PARTS.includes(view) ? fields.get('member') : null,
    states: new Set(states),
    query: fields.get('q') ?? '',
    sort: COLUMNS.includes(column) ? { column, descending: sort.startsWith('-') } : { column: 'state', descending: false },
    only: fields.has('only'),
    store: fields.get('store') || 'default',
    prefix: fields.get('prefix') ?? '',
    key: fields.get('key') || null,
  };
}

/**
 * Returns the address of a state, from `#` on. Fields with their default value are left out.
 * @param {Partial<ReturnType<typeof readAddress>>} wanted
 */
export function addressOf({ view = 'members', selected = null, states = new Set(), query, sort, only, store = 'default', prefix, key }) {
  const fields = new URLSearchParams();
  if (view !== 'members') fields.set('view', view);
  if (selected !== null) fields.set('member', selected);
  if (states.size > 0) fields.set('state', [...states].join(','));
  if (query) fields.set('q', query);
  if (sort && (sort.column !== 'state' || sort.descending)) fields.set('sort', `${sort.descending ? '-' : ''}${sort.column}`);
  if (only) fields.set('only', '1');
  if (store !== 'default') fields.set('store', store);
  if (prefix) fields.set('prefix', prefix);
  if (key) fields.set('key', key);
  return `#${fields}`;
}

/**
 * Writes the state to the address. With `isStep` it adds a history entry, which
 * the Back button undoes.
 */
export function writeAddress(wanted, isStep) {
  const hash = addressOf(wanted).replace(/^#$/, '');
  if (hash === location.hash) return;
  history[isStep ? 'pushState' : 'replaceState'](null, '', `${location.pathname}${location.search}${hash}`);
}
