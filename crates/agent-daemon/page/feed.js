// Follows the agent's event stream and detects when the agent is gone.

import { SILENCE_MS } from './api.js';

const KINDS = ['snapshot', 'change', 'decision', 'gap', 'status', 'rtts', 'end'];
const FIRST_RETRY_MS = 1000;
const LAST_RETRY_MS = 5000;

/**
 * Follows `/v1/watch`. `onEvent` receives the kind and the data of an event; it returns `false` to
 * request a new snapshot. `onPhase` receives `live`, `lost` or `ended`. `onRestart` is called when
 * the events come from another process than before.
 */
export class Feed {
  #source = null;
  #phase = 'connecting';
  #receivedAt = Date.now();
  #retryMs = FIRST_RETRY_MS;
  #retry = null;
  #onEvent;
  #epoch = null;
  #onPhase;
  #onRestart;

  constructor(onEvent, onPhase, onRestart) {
    this.#onEvent = onEvent;
    this.#onPhase = onPhase;
    this.#onRestart = onRestart;
    setInterval(() => this.#checkSilence(), 1000);
  }

  /** Opens a new connection, which starts with a snapshot instead of resuming. */
  connect() {
    clearTimeout(this.#retry);
    this.#retry = null;
    this.#source?.close();
    this.#receivedAt = Date.now();
    const source = new EventSource('/v1/watch');
    this.#source = source;
    for (const kind of KINDS) source.addEventListener(kind, (event) => this.#take(source, kind, event));
    source.onerror = () => this.#fail(source);
  }

  #take(source, kind, event) {
    if (source !== this.#source) return;
    this.#receivedAt = Date.now();
    this.#retryMs = FIRST_RETRY_MS;
    this.#enter(kind === 'end' ? 'ended' : 'live');
    this.#compareEpoch(event.lastEventId);
    if (this.#onEvent(kind, JSON.parse(event.data)) === false) this.connect();
  }

  /** Detects a restart: the first half of an event's ID identifies the process. */
  #compareEpoch(id) {
    if (id === '') return;
    const [epoch] = id.split('-');
    if (this.#epoch !== null && this.#epoch !== epoch) this.#onRestart();
    this.#epoch = epoch;
  }

  /** The browser reconnects and resumes by itself, unless the response was not an event stream. */
  #fail(source) {
    if (source !== this.#source) return;
    if (this.#phase !== 'ended') this.#enter('lost');
    if (source.readyState === EventSource.CLOSED) this.#connectLater();
  }

  #connectLater() {
    if (this.#retry !== null) return;
    this.#retry = setTimeout(() => this.connect(), this.#retryMs);
    this.#retryMs = Math.min(this.#retryMs * 2, LAST_RETRY_MS);
  }

  #checkSilence() {
    if (Date.now() - this.#receivedAt < SILENCE_MS || this.#retry !== null) return;
    if (this.#phase !== 'ended') this.#enter('lost');
    this.connect();
  }

  #enter(phase) {
    if (phase === this.#phase) return;
    this.#phase = phase;
    this.#onPhase(phase);
  }
}
