// Describes decisions: which member they concern, and their evidence in words.

import { legible, milliseconds, spell } from './text.js';

/** The causes whose identifiers are not the words that the UI uses. */
const CAUSES = { goodbye: 'graceful leave', heard_down: 'reported by a peer' };

/**
 * The member that a decision concerns or that sent it (`null` for the agent itself), and a key
 * that its repetitions share.
 */
export function subject(decision) {
  const member = decision.member ?? decision.conflict ?? decision.link_degraded ?? decision.link_restored ?? null;
  const received = decision.user_event ?? decision.query ?? decision.event_dropped ?? null;
  const name = member?.name ?? (received?.from || null);
  const change = decision.member?.change ?? null;
  const about = name ?? decision.reconnect?.to ?? '';
  return { name, change, key: [decision.kind, decision.first, change, about, received?.ltime].join(' ') };
}

/** Returns `true` if a decision is a failed attempt to reach a missing member. */
export function isFailedAttempt({ reconnect }) {
  return Boolean(reconnect?.error);
}

/**
 * Attaches a failed attempt to the entry that declared the member dead, so that repeated attempts
 * do not push that entry out of sight. `entries` are sorted oldest first. Returns the updated
 * entry, or `undefined` if there is none.
 */
export function foldAttempt(entries, decision) {
  if (!isFailedAttempt(decision)) return undefined;
  const place = entries.findLastIndex(({ decision: { member } }) => member?.change === 'failed' && member.address === decision.reconnect.to);
  if (place < 0) return undefined;
  entries[place] = { ...entries[place], attempt: decision };
  return entries[place];
}

/** Returns the word for a change of a member. The API says `failed` where the UI says `dead`. */
export function changeWord(change) {
  return change === 'failed' ? 'dead' : change;
}

/** Returns the agent's description of a decision, with the UI's word for a dead member. */
export function textOf({ text, member, reconnect }) {
  if (member) return legible(text.replace(/^\w+(?=:)/, changeWord));
  return legible(reconnect ? text.replace('a failed member', 'a dead member') : text);
}

/** The state whose symbol is shown next to a decision. */
export function stateOf(decision) {
  if (decision.member) return decision.member.change === 'reaped' ? 'left' : decision.member.state;
  return { link_degraded: 'degraded', link_restored: 'alive', rest_began: 'dead', rest_ended: 'alive', conflict: 'warning', event_dropped: 'warning', events_missed: 'warning', handler_failed: 'warning' }[decision.kind] ?? 'none';
}

/** Returns the evidence of a decision as pairs of label and value. */
export function evidencePairs(decision) {
  const evidence = decision.member?.evidence ?? decision.refuted?.evidence;
  if (!evidence) return [];
  const pairs = [
    ['cause', CAUSES[evidence.cause] ?? words(evidence.cause)],
    ['before', evidence.before ?? 'unknown'],
    ['source', source(evidence)],
    ['last ack', evidence.last_ack_ms === null ? 'never' : `${milliseconds(evidence.last_ack_ms)} earlier`],
    ['local lag', milliseconds(evidence.lag_ms)],
    ['claimed incarnation', String(evidence.incarnation)],
    ...optional(evidence),
    ...probed(evidence.probe),
  ];
  return pairs.filter(([, value]) => value !== '');
}

function source({ via, peer }) {
  if (via === 'own') return 'this agent';
  return peer ? `${via} ${via === 'packet' ? 'from' : 'with'} ${peer}` : via;
}

function optional(evidence) {
  const pairs = [];
  if (evidence.accusers?.length) pairs.push(['accused by', evidence.accusers.map(spell).join(', ')]);
  if (evidence.declared_by !== undefined) pairs.push(['declared by', evidence.declared_by ? spell(evidence.declared_by) : 'the member itself, for flap damping']);
  if (evidence.ran_ms !== undefined) pairs.push(['suspected for', milliseconds(evidence.ran_ms)]);
  if (evidence.port_closed) pairs.push(['port', 'closed: the process exited or crashed, or a firewall rejects connections']);
  if (evidence.heard !== undefined) pairs.push(['peer reported', evidence.heard]);
  if (evidence.superseded_at !== undefined) pairs.push(['now claims to be at', evidence.superseded_at]);
  return pairs;
}

function probed(probe) {
  if (!probe) return [];
  return [
    ['waited', milliseconds(probe.waited_ms)],
    ['indirect probes', probe.helpers === 0 ? 'none' : `${probe.helpers}, with ${probe.nacks} of ${probe.nacks_expected} nacks`],
    ['TCP probe', words(probe.stream)],
    ['health score', String(probe.health)],
  ];
}

function words(identifier) {
  return identifier.replaceAll('_', ' ');
}
