// Keeps the view, the selection, the filters and the sort order in the page's address, so that a
// link reproduces them.

import { CONDITIONS } from './condition.js';
import { COLUMNS } from './order.js';

/** The parts of the view of the members. Small screens show one at a time. */
export const PARTS = ['members', 'timeline'];
export const VIEWS = ['overview', 'services', 'members', 'locks', 'store', 'events', 'diagnostics'];

/**
 * Returns the view that an address names. In links from older versions, the members were the default
 * view, and the map and the charts were parts of it.
 * @returns {string}
 */
function viewOf(fields) {
  const view = fields.get('view');
  if (VIEWS.includes(view) || PARTS.includes(view)) return view;
  if (['map', 'vitals'].includes(view) && !fields.has('member')) return 'diagnostics';
  return ['member', 'state', 'q', 'sort', 'only'].some((field) => fields.has(field)) ? 'members' : 'overview';
}

/** Parses the address. Fields that are missing or invalid get their defaults. */
export function readAddress() {
  const fields = new URLSearchParams(location.hash.slice(1));
  const sort = fields.get('sort') ?? 'state';
  const column = sort.replace(/^-/, '');
  const states = (fields.get('state') ?? '').split(',').filter((state) => CONDITIONS.includes(state));
  const view = viewOf(fields);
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
export function addressOf({ view = 'overview', selected = null, states = new Set(), query, sort, only, store = 'default', prefix, key }) {
  const fields = new URLSearchParams();
  if (view !== 'overview') fields.set('view', view);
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
