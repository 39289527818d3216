// The state of the cluster, built from events. Independent of the document.

import { assess, CONDITIONS } from './condition.js';
import { foldAttempt, isFailedAttempt, subject } from './decisions.js';
import { sample } from './samples.js';
import { counted } from './text.js';

/** The kinds of entries that the view of events shows. */
const MESSAGE_KINDS = ['user_event', 'query', 'event_dropped', 'events_missed', 'handler_failed', 'not_shown', 'gap'];
/** The most entries that the timeline keeps, and the most messages. */
const MAX_ENTRIES = 1000;
/** The time span of the charts. */
export const HISTORY_MS = 300_000;

export class Model {
  members = new Map();
  /** The number of members in each condition. */
  counts = noMembers();
  /** The entries of the timeline, oldest first. */
  entries = [];
  /** The entries about user events and queries, oldest first. Other entries do not push them out. */
  messages = [];
  /** @type {any} The last `status` event. */
  status = null;
  /** @type {any} The response of `/v1/self`. */
  self = null;
  samples = [];
  #troubles = null;
  #version = null;
  #entryOf = new Map();
  #agentAhead = 0;
  #marks = 0;
  #changed = unchanged();

  /**
   * Applies one event. Returns `false` if an event is missing, so that a new snapshot is needed.
   */
  apply(kind, data) {
    if (kind === 'snapshot') this.#replace(data);
    else if (kind === 'change') return this.#change(data);
    else if (kind === 'decision') this.#decide(data);
    else if (kind === 'gap') this.mark('gap', data.missed > 0 ? `missed ${counted(data.missed, 'event')}` : 'may have missed events');
    else if (kind === 'status') this.#report(data);
    else if (kind === 'rtts') this.#measure(data);
    return true;
  }

  /** Returns what changed since the last call. */
  take() {
    const changed = this.#changed;
    this.#changed = unchanged();
    return changed;
  }

  /** Returns the time of the agent's clock, in milliseconds. */
  now() {
    return Date.now() + this.#agentAhead;
  }

  setSelf(self) {
    this.self = self;
    this.#changed.self = true;
  }

  /** Assesses all members again. `troubles` is null while the checks are unknown. */
  setTroubles(troubles) {
    if ((troubles === null) !== (this.#troubles === null)) this.#changed.everything = true;
    this.#troubles = troubles;
    this.#changed.health = true;
    for (const member of this.members.values()) {
      const { condition, trouble } = assess(member, troubles);
      if (condition === member.condition && trouble === member.trouble) continue;
      this.#count(member, -1);
      this.#put(member);
      this.#changed.names.add(member.name);
    }
  }

  /** Adds earlier decisions, oldest first. */
  fill(decisions) {
    for (const decision of decisions) this.#record(decision);
  }

  /** Adds an entry about the page itself, such as a lost connection. */
  mark(kind, text) {
    this.#marks += 1;
    // The estimate of the agent's clock is behind by the time that its last report was under way.
    const at = new Date(Math.max(this.now(), Date.parse(this.entries.at(-1)?.at) || 0)).toISOString();
    this.#insert({ key: `mark ${this.#marks}`, at, kind, name: null, change: null, decision: { at, first: at, times: 1, kind, text } });
  }

  #replace({ version, now, members }) {
    this.#version = version;
    this.#setClock(now);
    this.members = new Map();
    this.counts = noMembers();
    for (const member of members) this.#put(member);
    this.#changed.everything = true;
  }

  #change({ version, member, decision }) {
    if (this.#version === null || version !== this.#version + 1) return false;
    this.#version = version;
    const before = this.members.get(member.name);
    if (before) this.#count(before, -1);
    if (decision.member?.change === 'reaped') this.members.delete(member.name);
    else this.#put(member);
    this.#changed.names.add(member.name);
    this.#changed.decisions.push(decision);
    this.#record(decision);
    return true;
  }

  #decide(decision) {
    this.#link(decision.link_degraded, (link) => ({ kind: link.kind, since: link.since }));
    this.#link(decision.link_restored, () => null);
    this.#changed.decisions.push(decision);
    this.#record(decision);
  }

  #link(link, degraded) {
    const member = link && this.members.get(link.name);
    if (!member) return;
    this.members.set(link.name, { ...member, degraded: degraded(link) });
    this.#changed.names.add(link.name);
  }

  #report(status) {
    this.#setClock(status.at);
    const at = Date.parse(status.at);
    this.samples.push(sample(at, status, this.samples.at(-1)));
    while (this.samples[0].at < at - HISTORY_MS) this.samples.shift();
    this.status = status;
    this.#changed.status = true;
  }

  #measure(rtts) {
    for (const [name, rtt] of Object.entries(rtts)) {
      const member = this.members.get(name);
      if (member && member.rtt_ms !== rtt) this.members.set(name, { ...member, rtt_ms: rtt });
    }
    this.#changed.rtts = true;
  }

  #put(member) {
    const assessed = { ...member, ...assess(member, this.#troubles) };
    this.members.set(member.name, assessed);
    this.#count(assessed, 1);
  }

  #count(member, by) {
    if (member.condition in this.counts) this.counts[member.condition] += by;
  }

  #setClock(time) {
    this.#agentAhead = Date.parse(time) - Date.now();
  }

  /** Adds a decision to the timeline. A repeated decision replaces its earlier entry. */
  #record(decision) {
    const verdict = foldAttempt(this.entries, decision);
    if (verdict) {
      this.#entryOf.set(verdict.key, verdict);
      this.#changed.entries = true;
      return;
    }
    const { name, change, key } = subject(decision);
    const earlier = this.#entryOf.get(key);
    if (earlier && earlier.decision.at >= decision.at) return;
    if (earlier) this.entries.splice(this.entries.lastIndexOf(earlier), 1);
    // Failed attempts can go on for hours. They stay at the time of the first one, so that new
    // entries stay at the top.
    const at = isFailedAttempt(decision) ? decision.first : decision.at;
    this.#insert({ key, at, kind: decision.kind, name, change, decision });
  }

  #insert(entry) {
    insertByTime(this.entries, entry);
    this.#entryOf.set(entry.key, entry);
    while (this.entries.length > MAX_ENTRIES) this.#entryOf.delete(this.entries.shift().key);
    if (MESSAGE_KINDS.includes(entry.kind) && !this.messages.some(({ key }) => key === entry.key)) {
      insertByTime(this.messages, entry);
      if (this.messages.length > MAX_ENTRIES) this.messages.shift();
    }
    this.#changed.entries = true;
  }
}

function insertByTime(entries, entry) {
  entries.splice(entries.findLastIndex(({ at }) => at <= entry.at) + 1, 0, entry);
}

function noMembers() {
  return Object.fromEntries(CONDITIONS.map((condition) => [condition, 0]));
}

function unchanged() {
  return { everything: false, names: new Set(), decisions: [], rtts: false, status: false, self: false, entries: false, health: false };
}
