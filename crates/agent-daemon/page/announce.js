// Announces changes to screen readers: in small batches, no faster than a listener can follow.

import { changeWord } from './decisions.js';
import { byId } from './dom.js';
import { counted, spell } from './text.js';

const PAUSE_MS = 4000;
/** The most changes that are announced one by one. Larger batches are summarized as counts. */
const MAX_SPOKEN = 3;

export class Announcer {
  #waiting = [];
  #timer = null;

  /** Queues the decisions that concern members. */
  announce(decisions) {
    for (const { member } of decisions) if (member) this.#waiting.push({ name: member.name, change: changeWord(member.change) });
    if (this.#waiting.length > 0 && this.#timer === null) this.#speak();
  }

  #speak() {
    byId('announcer').textContent = sentence(this.#waiting);
    this.#waiting = [];
    this.#timer = setTimeout(() => {
      this.#timer = null;
      if (this.#waiting.length > 0) this.#speak();
    }, PAUSE_MS);
  }
}

function sentence(changes) {
  if (changes.length <= MAX_SPOKEN) return changes.map(({ name, change }) => `${spell(name)} ${change}`).join('. ');
  const numbers = new Map();
  for (const { change } of changes) numbers.set(change, (numbers.get(change) ?? 0) + 1);
  const parts = [...numbers].map(([change, number]) => `${number} ${change}`);
  return `${counted(changes.length, 'change')}: ${parts.join(', ')}`;
}
