// @ts-check
// Combines a member's gossip state, checks and findings into the status that the views show.
// Independent of the document.

import { spell } from './text.js';

/**
 * @typedef {import('./problems.js').Severity} Severity
 * @typedef {{severity: Severity, summary: string}} Trouble
 * @typedef {object} Member a member of the model
 * @property {string} name
 * @property {string} state
 * @property {string} since
 * @property {string} condition one of `CONDITIONS`
 * @property {string} trouble what is wrong with a running member, or empty
 * @property {boolean} leaving
 * @property {number} incarnation
 * @property {?number} rtt_ms
 * @property {?{kind: string, since: string}} degraded
 */

/** Most urgent first. A member is merely `alive` while its checks are unknown. */
export const CONDITIONS = ['critical', 'dead', 'suspect', 'warning', 'healthy', 'alive', 'left'];
/** Findings that only repeat a member's state or checks. */
const REDUNDANT = ['member_dead', 'resting', 'service_critical'];

/**
 * @param {{name: string, state: string}} member
 * @param {?Map<string, Trouble>} troubles null while they are unknown
 * @returns {{condition: string, trouble: string}}
 */
export function assess({ name, state }, troubles) {
  if (state !== 'alive' || troubles === null) return { condition: state, trouble: '' };
  const trouble = troubles.get(name);
  return { condition: trouble?.severity ?? 'healthy', trouble: trouble?.summary ?? '' };
}

/**
 * @param {import('./catalogue.js').Instance[]} failing
 * @param {import('./problems.js').Finding[]} findings
 * @returns {Map<string, Trouble>} the worst trouble of each member that has any
 */
export function troublesOf(failing, findings) {
  /** @type {Map<string, Trouble[]>} */
  const all = new Map();
  /** @type {(name: string, severity: Severity, summary: string) => unknown} */
  const add = (name, severity, summary) => all.set(name, [...(all.get(name) ?? []), { severity, summary }]);
  for (const { member, id, status } of failing) {
    if (status === 'critical') add(member, 'critical', `${spell(id)} is critical`);
    else add(member, 'warning', `${spell(id)} has a warning`);
  }
  for (const { kind, severity, subject, cause, text } of findings) {
    if (subject?.type !== 'member' || REDUNDANT.includes(kind)) continue;
    // A critical check is only a warning for the cluster, but critical for its member.
    for (const name of subject.names) add(name, kind === 'node_check_critical' ? 'critical' : severity, cause || text);
  }
  return new Map([...all].map(([name, troubles]) => [name, worst(troubles)]));
}

/**
 * @param {import('./problems.js').Finding[]} findings
 * @returns {Map<string, Trouble>} the worst trouble of each agent itself, without any health check
 */
export function agentTroublesOf(findings) {
  return troublesOf([], findings.filter(({ kind }) => kind !== 'node_check_critical'));
}

/**
 * @param {Trouble[]} troubles
 * @returns {Trouble}
 */
function worst(troubles) {
  const { severity, summary } = troubles.find((trouble) => trouble.severity === 'critical') ?? troubles[0];
  return { severity, summary: troubles.length === 1 ? summary : `${summary} (+${troubles.length - 1} more)` };
}
