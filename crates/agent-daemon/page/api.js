// @ts-check
// Requests to the agent's HTTP interface. Each failure becomes a sentence for the reader.

import { legible } from './text.js';

/** Every stream sends an event a second. After this much silence it counts as lost. */
export const SILENCE_MS = 6000;
const TIMEOUT_MS = 10_000;

/** A response with an error status. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} detail
   * @param {?string} code
   * @param {boolean} isSyncing whether the agent is in the first sync of the requested store
   */
  constructor(status, detail, code, isSyncing) {
    super(detail);
    this.status = status;
    this.code = code;
    this.isSyncing = isSyncing;
  }
}

/**
 * Describes why a request failed.
 * @param {unknown} error
 * @returns {string}
 */
export function explain(error) {
  if (error instanceof Refusal) return `The agent returned an error: ${legible(error.message).replace(/\.$/, '')}.`;
  return 'The agent is not responding.';
}

/**
 * Sends a GET request. It bypasses the browser's cache, so that no value of a store reaches the disk.
 * @param {string} path
 * @param {RequestInit} [options]
 * @returns {Promise<Response>} a response with status 2xx or 304
 */
export async function get(path, options) {
  const response = await fetch(path, { cache: 'no-store', ...options });
  if (response.ok || response.status === 304) return response;
  // A proxy may answer with a page instead of a problem.
  const problem = await response.json().catch(() => null);
  throw new Refusal(response.status, String(problem?.detail ?? `status ${response.status}`), problem?.code ?? null, response.headers.has('Mingle-Sync'));
}

/**
 * Fetches a JSON document.
 * @param {string} path
 * @param {RequestInit} [options]
 * @returns {Promise<any>}
 */
export async function getJson(path, options) {
  return (await get(path, options)).json();
}

/**
 * Fetches a JSON document, and fails if that takes too long.
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {number} [timeoutMs]
 * @returns {Promise<any>}
 */
export function getWithin(path, signal, timeoutMs = TIMEOUT_MS) {
  return getJson(path, { signal: AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]) });
}

/**
 * Reads server-sent events until the stream ends, and throws if it fails or falls silent. Unlike
 * `EventSource`, it reports why the agent refused the stream.
 * @param {string} path
 * @param {AbortSignal} signal closes the stream
 * @param {(kind: string, data: string) => void} onEvent
 * @returns {Promise<void>}
 */
export async function readEvents(path, signal, onEvent) {
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), SILENCE_MS);
  try {
    const response = await get(path, { signal: AbortSignal.any([signal, silence.signal]) });
    const reader = /** @type {ReadableStream} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
    let [kind, rest] = ['', ''];
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), SILENCE_MS);
      const lines = chunk.value.split('\n');
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? '';
      for (const line of lines) {
        signal.throwIfAborted();
        if (line.startsWith('event: ')) kind = line.slice('event: '.length);
        if (line.startsWith('data: ')) onEvent(kind, line.slice('data: '.length));
      }
    }
  } finally {
    clearTimeout(timer);
    silence.abort();
  }
}

/**
 * Waits for a time, or until the signal aborts.
 * @param {number} milliseconds
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export function pause(milliseconds, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener('abort', end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : milliseconds);
    signal.addEventListener('abort', end);
  });
}
