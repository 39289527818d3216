// The header: the agent's identity, the health of the cluster, and whether the agent responds.

import { byId, element, mark, setAttribute, setText } from './dom.js';
import { STATES } from './model.js';
import { clock, duration, legible, placeOf, spell } from './text.js';

/** The time for which the banner announces that the agent is back. */
const BACK_MS = 15_000;

export class Header {
  #tallies = STATES.map(createTally);
  #startedAt = null;
  #lostAt = null;
  #phase = 'connecting';
  #hide = null;
  #onRetry;

  constructor({ onRetry }) {
    this.#onRetry = onRetry;
    byId('tally').append(...this.#tallies.map(({ node }) => node));
    byId('banner-button').addEventListener('click', () => (this.#phase === 'live' ? this.#dismiss() : this.#onRetry()));
  }

  showCounts(counts) {
    for (const { node, number, state } of this.#tallies) {
      setText(number, String(counts[state]));
      node.classList.toggle('zero', counts[state] === 0);
    }
  }

  showSelf(self) {
    this.#startedAt = Date.now() - self.uptime_seconds * 1000;
    const name = spell(self.name);
    setText(byId('agent-name'), name);
    byId('agent-name').title = name;
    const label = self.label === null ? null : `label ${spell(self.label)}`;
    const transport = self.listening.transport === 'udp' ? null : `over ${self.listening.transport.toUpperCase()}`;
    const facts = [placeOf(self), `profile ${self.profile}`, transport, label, self.encrypted ? 'encrypted' : 'not encrypted', `mingle ${self.version}`];
    this.facts = facts.filter((fact) => fact !== null);
    this.tick();
  }

  showStatus({ view, health, missing, warnings }) {
    const agreed = view.told === 0 ? 'no reports yet' : `agreed by ${view.agreeing} of ${view.told}`;
    judge(byId('agreement'), agreed, view.told === 0 ? null : view.agreeing === view.told);
    const score = health === 0 ? 'healthy' : `score ${health} (0 is healthy)`;
    const problems = warnings.length === 1 ? '1 problem' : `${warnings.length} problems`;
    judge(byId('health'), warnings.length > 0 ? problems : score, health === 0 && warnings.length === 0);
    const absent = [[missing.failed, 'failed'], [missing.seeds, missing.seeds === 1 ? 'seed' : 'seeds'], [missing.remembered, 'remembered']].filter(([number]) => number > 0);
    judge(byId('missing'), absent.map(([number, what]) => `${number} ${what}`).join(', ') || 'none', absent.length === 0);
    this.#showWarnings(warnings);
  }

  /** Updates the uptime and the age of the last data. */
  tick() {
    // Non-breaking spaces keep each number on the same line as its unit.
    const uptime = `up ${duration((Date.now() - this.#startedAt) / 1000)}`.replaceAll(' ', '\u00a0');
    if (this.facts) setText(byId('agent-facts'), [...this.facts, uptime].join(' · '));
    if (this.#lostAt !== null) this.#showLost();
  }

  /** Shows a new phase of the connection; see `Feed`. */
  enter(phase) {
    this.#phase = phase;
    setAttribute(byId('pulse'), 'data-phase', phase);
    setText(byId('pulse'), phase);
    document.body.classList.toggle('stale', phase === 'lost' || phase === 'ended');
    if (phase === 'live') this.#showBack();
    else this.#lose();
  }

  #lose() {
    this.#lostAt ??= Date.now();
    clearTimeout(this.#hide);
    setText(byId('banner-button'), 'Retry now');
    this.#showLost();
  }

  #showLost() {
    const title = this.#phase === 'ended' ? 'The agent shut down at' : 'The agent has not responded since';
    const detail = 'The data below is from that time. Reconnecting every few seconds.';
    this.#banner(this.#phase, `${title} ${clock(this.#lostAt, Date.now())} UTC.`, detail);
    // An element that is hidden from screen readers, which would read it aloud every second.
    setText(byId('banner-ago'), `That was ${duration((Date.now() - this.#lostAt) / 1000)} ago.`);
  }

  #showBack() {
    if (this.#lostAt === null) return;
    const away = duration((Date.now() - this.#lostAt) / 1000);
    this.#lostAt = null;
    setText(byId('banner-button'), 'Dismiss');
    setText(byId('banner-ago'), '');
    this.#banner('back', 'The agent is back.', `It was unavailable for ${away}. The data below is up to date again.`);
    this.#hide = setTimeout(() => this.#dismiss(), BACK_MS);
  }

  #dismiss() {
    clearTimeout(this.#hide);
    byId('banner').hidden = true;
  }

  #banner(phase, title, detail) {
    setAttribute(byId('banner'), 'data-phase', phase);
    setText(byId('banner-title'), title);
    setText(byId('banner-detail'), detail);
    byId('banner').hidden = false;
  }

  #showWarnings(warnings) {
    const shown = byId('warning-list');
    byId('warnings').hidden = warnings.length === 0;
    const spelled = warnings.map(legible);
    const isSame = spelled.length === shown.children.length && spelled.every((text, index) => shown.children[index].textContent === text);
    if (!isSame) shown.replaceChildren(...spelled.map((text) => element('li', {}, text)));
  }
}

function createTally(state) {
  const number = element('span', { class: 'number' }, '0');
  const node = element('li', { 'data-state': state }, mark(state), number, ` ${state}`);
  return { node, number, state };
}

/** Shows a fact with a symbol for good or bad. `isGood` is null while that is unknown. */
function judge(node, text, isGood) {
  if (node.textContent === text && node.dataset.good === String(isGood)) return;
  node.dataset.good = String(isGood);
  node.replaceChildren(mark(isGood === null ? 'left' : isGood ? 'alive' : 'suspect'), text);
}
