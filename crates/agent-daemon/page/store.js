// @ts-check
// The view of a store: the keys with a prefix, their changes, and the value of one key.

import { addressOf } from './address.js';
import { arrange, byId, element, setText, showChildren } from './dom.js';
import { Entries } from './entries.js';
import { Listing, memberLink, showNotice } from './listing.js';
import { paced } from './pace.js';
import { duration, grouped, legible, shorten, size, spell } from './text.js';
import { timeOf } from './timeline.js';
import { Value } from './value.js';

/**
 * @typedef {import('./entries.js').Entry} Entry
 * @typedef {import('./entries.js').Change} Change
 * @typedef {{name: string, keys: number, bytes: number, limit_bytes: number, writes: number, saved: boolean} & Sync} StoreSummary
 * @typedef {{first_sync: string, transfer: ?{received_bytes: number, total_bytes: ?number}, lag_ms: number}} Sync
 */

/** The pause after a keystroke before the stream is opened again, so that a word causes one request. */
const TYPING_MS = 200;
const REDRAW_MS = 250;
/** The most longer prefixes that are offered as links. */
const MAX_PREFIXES = 12;
const LABEL_LETTERS = 30;

export class StoreView {
  /** @type {?Entries} */
  #entries = null;
  /** @type {?string} */
  #key = null;
  /** @type {WeakMap<Change, HTMLElement>} */
  #changeItems = new WeakMap();
  /** The counts of the store when the value was last fetched. */
  #stamp = '';
  #typing = 0;
  #renderSoon = paced(() => this.#render(), REDRAW_MS);
  #model;
  #value;
  /** @type {Listing<Entry>} */
  #listing;

  /** @param {import('./views.js').Context} context */
  constructor({ model, onChange }) {
    this.#model = model;
    this.#value = new Value(() => model.now());
    this.#listing = new Listing({
      view: 'store',
      columns: ['Key', 'Value', 'Size', 'Writer', 'Written'],
      keyOf: ({ key }) => key,
      cellsOf: (entry) => this.#cells(entry),
      onSearch: (prefix) => {
        clearTimeout(this.#typing);
        this.#typing = setTimeout(() => onChange({ prefix }), TYPING_MS);
      },
    });
    byId('value-close').addEventListener('click', () => onChange({ key: null }));
    byId('store').addEventListener('keydown', (event) => {
      if (event.key === 'Escape' && this.#key !== null && event.target !== byId('store-search')) onChange({ key: null });
    });
  }

  /** @param {import('./views.js').Wanted} wanted */
  show({ store, prefix, key }) {
    clearTimeout(this.#typing);
    if (this.#entries?.store !== store || this.#entries?.prefix !== prefix) {
      if (this.#entries !== null) this.#listing.rewind();
      this.#entries?.close();
      this.#entries = new Entries(store, prefix, () => this.#model.now(), this.#renderSoon);
    }
    const before = this.#key;
    const row = byId('store-scroller').querySelector('[aria-current]')?.closest('tr');
    this.#key = key;
    this.#listing.setSearch(prefix);
    this.#value.show(store, key);
    this.#render();
    if (key !== null && key !== before) byId('value').focus();
    if (key === null && before !== null) (row?.isConnected ? row.querySelector('a') : byId('store-scroller'))?.focus();
  }

  hide() {
    clearTimeout(this.#typing);
    this.#entries?.close();
    this.#entries = null;
    this.#listing.show([]);
    this.#value.show('', null);
    this.#key = null;
  }

  /** @param {import('./views.js').Changed} changed */
  update({ status }) {
    if (!status) return;
    this.#showStores();
    // The counts also reveal changes of a key that the stream does not include.
    const { writes, keys, first_sync: firstSync } = this.#summary() ?? {};
    const stamp = `${writes} ${keys} ${firstSync}`;
    if (stamp !== this.#stamp || this.#value.hasFailed) this.#value.refresh();
    this.#stamp = stamp;
  }

  #render() {
    const entries = this.#entries;
    if (entries === null) return;
    const sorted = [...entries.byKey.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
    this.#listing.show(sorted);
    this.#showStores();
    showChildren(byId('store-prefixes'), prefixLinks(entries, sorted));
    arrange(byId('changes-list'), entries.changes.map((change) => this.#changeItem(change)));
    byId('changes-nothing').hidden = entries.changes.length > 0;
    setText(byId('changes-nothing'), entries.phase === 'live' ? 'No changes since this list was opened.' : 'The web UI is not receiving changes.');
  }

  /** @returns {StoreSummary[]} */
  #stores() {
    return this.#model.status?.stores ?? [];
  }

  /** @returns {StoreSummary | undefined} */
  #summary() {
    return this.#stores().find(({ name }) => name === this.#entries?.store);
  }

  #showStores() {
    const shown = this.#summary();
    const links = this.#stores().map(({ name }) => element('a', { class: 'toggle', href: addressOf({ view: 'store', store: name }), 'aria-current': name === shown?.name && 'true' }, spell(name)));
    showChildren(byId('store-names'), links);
    setText(byId('store-usage'), shown === undefined ? '' : usage(shown));
    showSync(shown);
    if (this.#entries !== null) showNotice('store', ...notice(this.#entries, shown));
  }

  /**
   * @param {Entry} entry
   * @returns {import('./listing.js').Content[][]}
   */
  #cells({ key, preview, bytes, writer, written }) {
    const { store, prefix } = /** @type {Entries} */ (this.#entries);
    return [
      [element('a', { class: 'subject', href: addressOf({ view: 'store', store, prefix, key }), 'aria-current': key === this.#key && 'true' }, element('bdi', {}, spell(key)))],
      [preview === null ? element('span', { class: 'note' }, 'not text') : element('bdi', { class: 'content' }, legible(preview.replace(/\s*\n\s*/g, ' ↵ ')))],
      [size(bytes)],
      [memberLink(writer)],
      [timeOf(written, this.#model.now())],
    ];
  }

  /**
   * @param {Change} change
   * @returns {HTMLElement}
   */
  #changeItem(change) {
    const item = this.#changeItems.get(change) ?? element('li', {}, timeOf(new Date(change.at).toISOString(), this.#model.now()), element('p', {}, ...sentence(change)));
    this.#changeItems.set(change, item);
    return item;
  }
}

/**
 * Describes a store in the words of `mingle info`.
 * @param {StoreSummary} summary
 * @returns {string}
 */
function usage({ keys, bytes, limit_bytes, saved }) {
  return `${grouped(keys)} ${keys === 1 ? 'key' : 'keys'}, ${size(bytes)} of ${size(limit_bytes)}, ${saved ? 'saved' : 'in memory only'}`;
}

/**
 * Shows the download and the lag. They change every second, so they stay out of the notice, which screen readers announce.
 * @param {Sync} [sync]
 */
function showSync(sync) {
  const { transfer, lag_ms: lagMs = 0 } = sync ?? {};
  const parts = [
    transfer && `received ${size(transfer.received_bytes)}${transfer.total_bytes === null ? '' : ` of ${size(transfer.total_bytes)}`}`,
    lagMs >= 1000 && `${duration(lagMs / 1000)} behind`,
  ].filter(Boolean);
  byId('store-sync').hidden = parts.length === 0;
  setText(byId('store-sync-text'), `Syncing: ${parts.join(', ')}`);
  const bar = /** @type {HTMLProgressElement} */ (byId('store-sync-bar'));
  bar.hidden = !transfer?.total_bytes;
  if (transfer?.total_bytes) bar.value = transfer.received_bytes / transfer.total_bytes;
}

/**
 * @param {Entries} entries
 * @param {Sync} [sync]
 * @returns {[string, string?]} a sentence and a command
 */
function notice({ phase, failure, byKey, store, prefix }, sync) {
  if (phase === 'failed') return [failure];
  if (sync?.first_sync === 'receiving') return ['This agent has not finished its first sync, so keys may be missing or stale.'];
  if (phase === 'partial') return [`There is too much data to follow. The list has only the first ${grouped(byKey.size)} keys, and is not updated. Type a longer prefix to see other keys and live changes.`];
  if (byKey.size > 0) return [''];
  if (phase === 'loading' || sync === undefined) return ['Loading the keys.'];
  if (prefix !== '') return ['No key starts with this prefix.'];
  // The name is safe in a command, because the agent only has stores with plain names.
  return ['This store is empty. To write a value that replicates to all members, run:', `mingle kv put ${store === 'default' ? '' : `--store=${store} `}web/colour blue`];
}

/**
 * Creates links to the prefix one slash shorter, and to the prefixes up to the next slash that have
 * the most keys.
 * @param {Entries} entries
 * @param {Entry[]} sorted
 * @returns {HTMLElement[]}
 */
function prefixLinks({ store, prefix, phase }, sorted) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { key } of sorted) {
    const longer = key.slice(0, key.indexOf('/', prefix.length) + 1);
    if (longer !== '') counts.set(longer, (counts.get(longer) ?? 0) + 1);
  }
  const largest = [...counts].sort(([, a], [, b]) => b - a).slice(0, MAX_PREFIXES).sort(([a], [b]) => (a < b ? -1 : 1));
  /** @type {(target: string, ...content: (Node | string)[]) => HTMLElement} */
  const link = (target, ...content) => element('a', { class: 'toggle', href: addressOf({ view: 'store', store, prefix: target }) }, ...content);
  /** @type {(target: string) => HTMLElement} */
  const label = (target) => element('bdi', {}, shorten(spell(target), LABEL_LETTERS));
  const links = largest.map(([longer, count]) => link(longer, label(longer), ' ', element('span', { class: 'count' }, `${grouped(count)}${phase === 'partial' ? '+' : ''}`)));
  if (prefix === '') return links;
  const shorter = prefix.slice(0, prefix.slice(0, -1).lastIndexOf('/') + 1);
  return [shorter === '' ? link('', 'All keys') : link(shorter, 'Up to ', label(shorter)), ...links];
}

/**
 * @param {Change} change
 * @returns {(Node | string)[]}
 */
function sentence({ change, key, writer }) {
  if (change === 'gap') return ['The web UI may have missed changes.'];
  const member = writer === null ? '' : spell(writer);
  const words = { put: `set by ${member}`, lost: `was written here, but lost to a later write by ${member}` }[change] ?? spell(change);
  return [element('bdi', { class: 'subject' }, spell(key)), ` ${words}`];
}
