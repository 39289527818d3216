// @ts-check
// Fetches the council's voters, locks and jobs. Independent of the document.

import { getWithin } from './api.js';

/**
 * @typedef {{member: string, fence: number, value: string}} Holder
 * @typedef {{kind: string, name: string, among: ?string, holder: Holder, waiters: string[]}} Held
 * @typedef {{name: string, problem: ?string}} Voter
 * @typedef {{period_ms: number, unit?: ?string, time_zone?: ?string}} Slot
 * @typedef {{name: string, member: string, began: string, outcome: string, slot: Slot, last_success: ?string, overdue: boolean}} Run
 * @typedef {{voters: Voter[], leader: ?string, held: Held[], runs: Run[]}} Council
 */

const PAUSE_MS = 1000;
const TIMEOUT_MS = 30_000;

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Council>} with contended locks and failing jobs first
 */
export async function loadCouncil(signal) {
  /** @type {Council} */
  const council = await getWithin('/v1/council', signal, TIMEOUT_MS);
  council.held.sort((a, b) => b.waiters.length - a.waiters.length);
  council.runs.sort((a, b) => jobUrgency(b) - jobUrgency(a));
  return council;
}

/**
 * Returns the shortest pause between two requests. Each lock or job adds a millisecond, because the
 * leader sends them all.
 * @param {Council} council
 * @returns {number} milliseconds
 */
export function councilPause({ held, runs }) {
  return PAUSE_MS + held.length + runs.length;
}

/**
 * @param {Run} run
 * @returns {number} 2 if the job is overdue, 1 if its last run failed or was lost, and otherwise 0
 */
export function jobUrgency({ overdue, outcome }) {
  return overdue ? 2 : Number(outcome === 'failed' || outcome === 'lost');
}
