// @ts-check
// Follows the entries of a store that have a prefix, within limits. Independent of the document.

import { explain, pause, readEvents, Refusal } from './api.js';

/**
 * @typedef {string | {base64: string}} Payload
 * @typedef {{key: string, value: Payload, version: string, writer: string, written: string, ttl_ms: ?number}} EntryView
 * @typedef {{change: string, entry: ?EntryView, winner: ?EntryView}} EntryEvent
 * @typedef {{key: string, preview: ?string, bytes: number, writer: string, written: string}} Entry
 *   `preview` is the beginning of the value, or null if the value is not text.
 * @typedef {{at: number, change: string, key: string, writer: ?string}} Change
 * @typedef {'loading' | 'live' | 'partial' | 'failed'} Phase
 */

// A stream begins with all values of the prefix. The page closes it at one of these two limits.
const MAX_KEYS = 20_000;
const MAX_LOADED_CHARACTERS = 32 << 20;

const PREVIEW_CHARACTERS = 80;
const MAX_CHANGES = 50;
const RETRY_MS = 3000;

export class Entries {
  /** @type {Map<string, Entry>} */
  byKey = new Map();
  /** @type {Change[]} The changes since the entries were loaded, newest first. */
  changes = [];
  /** @type {Phase} */
  phase = 'loading';
  /** The reason for the phase `failed`. */
  failure = '';
  #loaded = 0;
  #closed = new AbortController();
  #now;
  #onChange;

  /**
   * Opens the stream, and opens it again after failures until `close` is called.
   * @param {string} store
   * @param {string} prefix
   * @param {() => number} now returns the time of the agent's clock
   * @param {() => void} onChange
   */
  constructor(store, prefix, now, onChange) {
    this.store = store;
    this.prefix = prefix;
    this.#now = now;
    this.#onChange = onChange;
    void this.#follow(`/v1/watch/kv/${encodeURIComponent(store)}?${new URLSearchParams({ prefix })}`, this.#closed.signal);
  }

  close() {
    this.#closed.abort();
  }

  /**
   * @param {string} path
   * @param {AbortSignal} signal
   */
  async #follow(path, signal) {
    while (!signal.aborted) {
      const error = await readEvents(path, signal, (kind, data) => this.#take(kind, data)).catch((thrown) => thrown);
      if (signal.aborted) return;
      this.phase = 'failed';
      const isFinal = error instanceof Refusal && error.status === 400;
      this.failure = `${explain(error)}${isFinal ? '' : ' Trying again every few seconds.'}`;
      this.#onChange();
      if (isFinal) return;
      await pause(RETRY_MS, signal);
    }
  }

  /**
   * @param {string} kind
   * @param {string} data
   */
  #take(kind, data) {
    if (kind !== 'entry') return;
    if (this.phase === 'failed') this.#restart();
    if (this.phase === 'loading') this.#loaded += data.length;
    this.#apply(JSON.parse(data));
    if (this.phase === 'loading' && this.#loaded > MAX_LOADED_CHARACTERS) this.#giveUp();
    this.#onChange();
  }

  /** @param {EntryEvent} event */
  #apply({ change, entry, winner }) {
    if (change === 'ready') [this.phase, this.#loaded] = ['live', 0];
    if (change === 'gap') this.#restart();
    if (entry === null) return;
    const { key } = entry;
    if (change === 'put' && this.byKey.size === MAX_KEYS && !this.byKey.has(key)) return this.#giveUp();
    if (change === 'put') this.byKey.set(key, summary(entry));
    if (change === 'removed' || change === 'expired') this.byKey.delete(key);
    if (this.phase === 'live') this.#note(change, key, change === 'put' ? entry.writer : (winner?.writer ?? null));
  }

  /** Forgets all entries, because the stream begins again. */
  #restart() {
    if (this.changes.length > 0 && this.changes[0].change !== 'gap') this.#note('gap', '', null);
    if (this.phase === 'failed') this.#loaded = 0;
    this.byKey.clear();
    this.phase = 'loading';
  }

  #giveUp() {
    this.phase = 'partial';
    this.close();
  }

  /**
   * @param {string} change
   * @param {string} key
   * @param {?string} writer
   */
  #note(change, key, writer) {
    this.changes.unshift({ at: this.#now(), change, key, writer });
    this.changes.length = Math.min(this.changes.length, MAX_CHANGES);
  }
}

/**
 * @param {EntryView} entry
 * @returns {Entry}
 */
function summary({ key, value, writer, written }) {
  return { key, preview: typeof value === 'string' ? beginning(value) : null, bytes: sizeOf(value), writer, written };
}

/**
 * Copies the beginning of a text. A slice would keep the whole text in memory.
 * @param {string} text
 * @returns {string}
 */
function beginning(text) {
  if (text.length <= PREVIEW_CHARACTERS) return text;
  // A character takes up to two code units.
  const characters = [...text.slice(0, 2 * PREVIEW_CHARACTERS + 2)];
  return characters.length > PREVIEW_CHARACTERS ? [...characters.slice(0, PREVIEW_CHARACTERS), '…'].join('') : text;
}

const encoder = new TextEncoder();

/**
 * @param {Payload} value
 * @returns {number} the size in bytes
 */
export function sizeOf(value) {
  if (typeof value === 'string') return encoder.encode(value).length;
  const padding = value.base64.endsWith('==') ? 2 : Number(value.base64.endsWith('='));
  return (value.base64.length / 4) * 3 - padding;
}
