// A member's panel: its status, what runs on it, and the agent's decisions about it with their evidence.

import { Refusal, explain, getJson } from './api.js';
import { statusWord } from './badges.js';
import { byId, dated, element, factItems, mark, setText } from './dom.js';
import { evidencePairs, foldAttempt, stateOf, textOf } from './decisions.js';
import { counted, duration, legible, linkWords, milliseconds, placeOf, spell, tagList } from './text.js';
import { attempted, repeated, timeOf } from './timeline.js';

/**
 * The pause after a change before the details are fetched again, so that a
 * burst causes one request.
 */
const SETTLE_MS = 250;

export class Detail {
  #panel = byId('detail');
  #name = null;
  #member = undefined;
  #asked = 0;
  #timer = null;
  #facts = element('dl', { class: 'facts' });
  #title = element('h2', { id: 'detail-title' });
  #state = element('span', { class: 'state' });
  #hints = element('div');
  #evidence = element('button', { type: 'button', class: 'toggle', 'aria-pressed': 'false' }, 'Protocol details');
  #answer = element('div', { class: 'answer' });
  #close = element('button', { type: 'button', class: 'quiet close' }, 'Close');
  #now;

  /** `workload` is the element that lists the member's services and locks. */
  constructor({ onClose, now, workload }) {
    this.#now = now;
    this.#close.addEventListener('click', onClose);
    this.#evidence.addEventListener('click', () => this.#evidence.setAttribute('aria-pressed', String(this.#answer.classList.toggle('with-evidence'))));
    const history = element('div', { class: 'history-head' }, element('h3', {}, 'History'), this.#evidence);
    this.#panel.append(
      element('div', { class: 'panel-head' }, this.#title, this.#state, this.#close),
      element('div', { class: 'detail-body', tabindex: 0, role: 'region', 'aria-label': 'Member details' }, this.#facts, this.#hints, workload, history, this.#answer));
  }

  get name() {
    return this.#name;
  }

  /** Shows a member, or hides the panel if `name` is null. */
  show(name, member) {
    if (name !== this.#name) for (const part of [this.#hints, this.#answer]) part.replaceChildren();
    this.#name = name;
    this.#panel.hidden = name === null;
    if (name === null) return;
    this.showMember(member);
    this.#ask();
  }

  /** Updates the facts that come with the stream and need no request. */
  showMember(member) {
    if (this.#name === null) return;
    setText(this.#title, spell(this.#name));
    this.#title.title = spell(this.#name);
    this.#member = member;
    this.tick();
    this.#facts.replaceChildren(...(member ? facts(member) : []));
  }

  /** Updates the time that the member has been in its state. */
  tick() {
    if (this.#name === null) return;
    const member = this.#member;
    this.#state.replaceChildren(mark(member?.condition ?? 'left'), ...(member ? stateWords(member, this.#now()) : ['no longer listed']));
  }

  /** Fetches the reasons again soon, because something happened to the member. */
  refresh() {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#ask(), SETTLE_MS);
  }

  focus() {
    this.#panel.focus({ preventScroll: true });
  }

  async #ask() {
    clearTimeout(this.#timer);
    if (this.#name === null) return;
    this.#asked += 1;
    const asked = this.#asked;
    const answer = await why(this.#name);
    if (asked !== this.#asked || this.#name === null) return;
    this.#hints.replaceChildren(...(answer.hints?.length > 0 ? [element('section', { class: 'hints' }, element('h3', {}, 'Diagnosis'), list(answer.hints))] : []));
    this.#answer.replaceChildren(...(answer.error ? [element('p', { class: 'nothing' }, answer.error)] : this.#parts(answer)));
  }

  #parts({ timeline, ourselves, dropped }) {
    const parts = [this.#decisions(null, timeline)];
    if (ourselves.length > 0) parts.push(this.#decisions('This agent at that time', ourselves));
    if (dropped) parts.push(element('p', { class: 'nothing' }, `The agent has discarded ${counted(dropped.count, 'older event')} (until ${dropped.until}).`));
    return parts;
  }

  #decisions(title, decisions) {
    const entries = [];
    for (const decision of decisions) if (!foldAttempt(entries, decision)) entries.push({ decision });
    const items = entries.toReversed().map((entry) => this.#decision(entry));
    const body = items.length > 0 ? element('ol', {}, ...items) : element('p', { class: 'nothing' }, 'No events are recorded.');
    return element('section', { class: 'decisions' }, title && element('h3', {}, title), body);
  }

  #decision({ decision, attempt = null }) {
    const pairs = evidencePairs(decision).map(([label, value]) => element('div', {}, element('dt', {}, label), element('dd', {}, value)));
    return element('li', {},
      timeOf(decision.at, this.#now()), mark(stateOf(decision)),
      element('div', {}, element('p', {}, textOf(decision), repeated(decision), attempted(attempt, this.#now())), pairs.length > 0 ? element('dl', { class: 'evidence' }, ...pairs) : null));
  }
}

/**
 * Fetches the reasons for a member's state. If that fails, `error` is a sentence for the reader.
 */
function why(name) {
  const failed = (error) => ({ error: explain(error) + (error instanceof Refusal ? '' : ' The data above may be out of date.') });
  return getJson(`/v1/members/${encodeURIComponent(name)}/why`).catch(failed);
}

/** Describes a member's status, and how long it has been in its gossip state. */
function stateWords(member, now) {
  const { state, condition, since, leaving, withdrawn } = member;
  const age = `for ${duration((now - Date.parse(since)) / 1000)}${leaving ? ', leaving' : ''}${withdrawn ? ' (flap damping)' : ''}`;
  return [statusWord({ ...member, leaving: false }), element('span', {}, condition === state ? ` ${age}` : ` · ${state} ${age}`)];
}

function facts(member) {
  const tags = tagList(member.tags);
  const isAlive = member.state === 'alive';
  const items = factItems([
    ['Address', [placeOf(member)]],
    [isAlive ? 'Round-trip time' : 'Last round-trip time', [member.rtt_ms === null ? 'not measured' : milliseconds(member.rtt_ms)]],
    ['Since', [dated(member.since)]],
    ['Tags', [tags.length > 0 ? tags.join('  ') : 'none']],
  ]);
  // The agent judges only the links to members that are alive.
  if (!isAlive) return items;
  const link = member.degraded ? [`${linkWords(member.degraded)} since `, dated(member.degraded.since)] : ['no packet loss detected'];
  return [...items, ...factItems([['Link', link]])];
}

function list(sentences) {
  return element('ul', {}, ...sentences.map((sentence) => element('li', {}, legible(sentence))));
}
