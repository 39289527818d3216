// @ts-check
// Repeats a request for data that the event stream does not carry.

import { explain, pause } from './api.js';

const RETRY_MS = 1000;

/**
 * @template Value
 * @typedef {object} Source
 * @property {(signal: AbortSignal, key: string) => Promise<Value>} load
 * @property {(value: Value) => number} pauseAfter returns the milliseconds until the next request
 * @property {() => void} onChange
 */

/** @template Value */
export class Poller {
  /** @type {?Value} The latest response. A failure clears it, so that stale data never looks healthy. */
  value = null;
  /** Why the latest request failed, as a sentence. Empty if it succeeded. */
  failure = '';
  /** @type {?string} */
  #key = null;
  #stop = new AbortController();
  #wake = new AbortController();
  #source;

  /** @param {Source<Value>} source */
  constructor(source) {
    this.#source = source;
  }

  /**
   * Polls for `key`, or stops if it is null. A different key discards the current value.
   * @param {?string} key
   */
  follow(key) {
    if (key === this.#key) return;
    this.#stop.abort();
    this.#stop = new AbortController();
    [this.#key, this.value, this.failure] = [key, null, ''];
    if (key !== null) void this.#poll(key, this.#stop.signal);
  }

  /** Skips the next pause. A request in progress completes first. */
  refresh() {
    this.#wake.abort();
  }

  /**
   * @param {string} key
   * @param {AbortSignal} stop
   */
  async #poll(key, stop) {
    const { load, pauseAfter, onChange } = this.#source;
    while (!stop.aborted) {
      this.#wake = new AbortController();
      const { value, failure } = await load(stop, key).then(
        (loaded) => ({ value: loaded, failure: '' }),
        (error) => ({ value: null, failure: explain(error) }));
      if (stop.aborted) return;
      [this.value, this.failure] = [value, failure];
      onChange();
      await pause(value === null ? RETRY_MS : pauseAfter(value), AbortSignal.any([stop, this.#wake.signal]));
    }
  }
}
