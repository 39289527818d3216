// @ts-check
// The panel with the value of one key.

import { explain, get, Refusal } from './api.js';
import { byId, dated, element, factItems, setText } from './dom.js';
import { sizeOf } from './entries.js';
import { memberLink } from './listing.js';
import { legible, size, spell } from './text.js';

/** The most characters of a text to show. Browsers take seconds to lay out a megabyte. */
const MAX_CHARACTERS = 64 << 10;
/** The most bytes of other values to show. It is a multiple of 3, so that base64 can be cut there. */
const MAX_BYTES = 768;
const BYTES_PER_LINE = 8;
const TIMEOUT_MS = 30_000;

export class Value {
  /** `true` if the last request failed, so that another one may help. */
  hasFailed = false;
  /** @type {?string} */
  #path = null;
  /** @type {?string} The `ETag` of the value that is shown. */
  #tag = null;
  #isLoading = false;
  #isDue = false;
  #closed = new AbortController();
  #now;

  /** @param {() => number} now returns the time of the agent's clock */
  constructor(now) {
    this.#now = now;
  }

  /**
   * Shows the value of a key, or hides the panel if `key` is null.
   * @param {string} store
   * @param {?string} key
   */
  show(store, key) {
    const path = key === null ? null : `/v1/kv/${encodeURIComponent(store)}/${encodeURIComponent(key)}`;
    if (path === this.#path) return;
    this.#closed.abort();
    this.#closed = new AbortController();
    this.#path = path;
    byId('value').hidden = key === null;
    setText(byId('value-title'), key === null ? '' : spell(key));
    this.#say('Loading the value.');
    // Browsers resolve these two path segments, even if they are percent-encoded.
    if (key === '.' || key === '..') {
      this.#closed.abort();
      this.#say('A browser cannot request this key. Read it with: mingle kv get');
    }
    this.refresh();
  }

  /** Fetches the value again, because it may have changed. */
  refresh() {
    this.#isDue = true;
    if (!this.#isLoading) void this.#loadWhileDue();
  }

  async #loadWhileDue() {
    this.#isLoading = true;
    while (this.#isDue && this.#path !== null && !this.#closed.signal.aborted) {
      this.#isDue = false;
      await this.#load(this.#path, this.#closed.signal);
    }
    this.#isLoading = false;
  }

  /**
   * @param {string} path
   * @param {AbortSignal} closed
   */
  async #load(path, closed) {
    this.hasFailed = false;
    try {
      const signal = AbortSignal.any([closed, AbortSignal.timeout(TIMEOUT_MS)]);
      const response = await get(`${path}?format=json`, { signal, headers: this.#tag === null ? {} : { 'If-None-Match': this.#tag } });
      if (response.status === 304) return;
      byId('value-body').replaceChildren(...parts(await response.json(), path, this.#now()));
      this.#tag = response.headers.get('ETag');
    } catch (error) {
      if (closed.aborted) return;
      const status = error instanceof Refusal ? error.status : null;
      this.hasFailed = status !== 400 && status !== 404;
      const isMissing = error instanceof Refusal && error.code === 'unknown_key' && !error.isSyncing;
      this.#say(isMissing ? 'This key does not exist. It may have been deleted, or its TTL may have expired.' : explain(error));
    }
  }

  /** @param {string} sentence */
  #say(sentence) {
    this.#tag = null;
    byId('value-body').replaceChildren(element('p', { class: 'note' }, sentence));
  }
}

/**
 * @param {import('./entries.js').EntryView} entry
 * @param {string} path
 * @param {number} now
 * @returns {HTMLElement[]}
 */
function parts({ value, writer, written, ttl_ms }, path, now) {
  const facts = factItems([
    ['Size', [size(sizeOf(value))]],
    ['Writer', [memberLink(writer)]],
    ['Written', [dated(written)]],
    ['Expires', [ttl_ms === null ? 'never' : expiry(now + ttl_ms)]],
  ]);
  const [text, note] = typeof value === 'string' ? asText(value) : asHexadecimal(value);
  return [
    element('dl', { class: 'facts' }, ...facts),
    element('p', { class: 'note' }, note, element('a', { href: path, download: 'value' }, 'Download the value')),
    element('pre', { class: 'content' }, text),
  ];
}

/**
 * @param {number} time
 * @returns {HTMLElement | string}
 */
function expiry(time) {
  return time < Date.UTC(10_000, 0) ? dated(new Date(time).toISOString()) : 'after the year 9999';
}

/**
 * Escapes invisible characters, except for line breaks and tabs.
 * @param {string} value
 * @returns {[string, string]} the text to show, and a note about it
 */
function asText(value) {
  // Do not cut between the two code units of a character.
  const shown = value.slice(0, MAX_CHARACTERS).replace(/[\ud800-\udbff]$/, '');
  const note = value === '' ? 'The value is empty. ' : shown === value ? '' : 'Only the beginning is shown. ';
  return [shown.replace(/[^\n\t]+/g, legible), note];
}

/**
 * @param {{base64: string}} value
 * @returns {[string, string]} the text to show, and a note about it
 */
function asHexadecimal(value) {
  const bytes = [...atob(value.base64.slice(0, (MAX_BYTES / 3) * 4))];
  const text = bytes.map((byte, place) => byte.charCodeAt(0).toString(16).padStart(2, '0') + ((place + 1) % BYTES_PER_LINE === 0 ? '\n' : ' '));
  const part = sizeOf(value) > MAX_BYTES ? `its first ${size(MAX_BYTES)} are` : 'it is';
  return [text.join('').trimEnd(), `The value is not text, so ${part} shown in hexadecimal. `];
}
