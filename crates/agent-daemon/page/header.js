// The header: the agent's identity, the health of the cluster, and whether the agent responds.

import { byId, element, mark, setAttribute, setText, showChildren } from './dom.js';
import { clock, duration, placeOf, spell } from './text.js';

/** The time for which the banner announces that the agent is back. */
const BACK_MS = 15_000;

export class Header {
  #startedAt = null;
  #lostAt = null;
  #phase = 'connecting';
  #hide = null;
  #onRetry;

  constructor({ onRetry }) {
    this.#onRetry = onRetry;
    byId('banner-button').addEventListener('click', () => (this.#phase === 'live' ? this.#dismiss() : this.#onRetry()));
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

  /** Shows the cluster's health; see `Health.report`. */
  showHealth({ condition, headline }) {
    showChildren(byId('health'), [mark(condition), element('span', {}, headline)]);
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
    const detail = 'The data below may be out of date. Reconnecting every few seconds.';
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
}
