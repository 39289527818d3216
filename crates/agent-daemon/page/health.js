// @ts-check
// Keeps the data behind the cluster's health up to date: findings, services and the council. All views
// share it. Independent of the document.

import { getWithin } from './api.js';
import { loadCatalogue } from './catalogue.js';
import { agentTroublesOf, troublesOf } from './condition.js';
import { councilPause, loadCouncil } from './council.js';
import { Poller } from './poller.js';
import { problemsOf } from './problems.js';
import { counted } from './text.js';

/** The event stream reveals new findings, so this is only a safety net. */
const FINDINGS_PAUSE_MS = 10_000;
const SERVICES_PAUSE_MS = 1000;
/** Each request for the council reaches all voters, so views that show no locks send fewer. */
const COUNCIL_EXTRA_MS = 4000;

/**
 * @typedef {object} Report
 * @property {import('./problems.js').Problem[]} problems
 * @property {string} condition the symbol of the whole cluster
 * @property {string} headline
 * @property {string} failure why the report may be incomplete, or empty
 */

export class Health {
  /** @type {Poller<import('./catalogue.js').Catalogue>} */
  catalogue;
  /** @type {Poller<import('./council.js').Council>} */
  council;
  /** @type {Poller<{findings: import('./problems.js').Finding[]}>} */
  #self;
  #isVisible = false;
  #showsLocks = false;
  #warnings = '';
  #model;
  #onChange;

  /**
   * @param {import('./model.js').Model} model
   * @param {() => void} onChange
   */
  constructor(model, onChange) {
    this.#model = model;
    this.#onChange = onChange;
    const publish = () => this.#publish();
    this.#self = new Poller({ load: (signal) => getWithin('/v1/self', signal), pauseAfter: () => FINDINGS_PAUSE_MS, onChange: publish });
    this.catalogue = new Poller({ load: loadCatalogue, pauseAfter: ({ costMs }) => SERVICES_PAUSE_MS + costMs, onChange: publish });
    this.council = new Poller({ load: loadCouncil, pauseAfter: (council) => councilPause(council) + (this.#showsLocks ? 0 : COUNCIL_EXTRA_MS), onChange: publish });
  }

  /** @returns {?boolean} null until the agent has sent its status */
  get hasCouncil() {
    return this.#model.status === null ? null : this.#model.status.voters.length > 0;
  }

  /** @returns {?Map<string, import('./condition.js').Trouble>} null while the findings are unknown */
  get agentTroubles() {
    return this.#self.value && agentTroublesOf(this.#self.value.findings ?? []);
  }

  /**
   * Adapts the polling to what the reader sees. A hidden browser tab sends no requests.
   * @param {{isVisible: boolean, showsLocks: boolean}} sight
   */
  adapt({ isVisible, showsLocks }) {
    if (showsLocks && !this.#showsLocks) this.council.refresh();
    [this.#isVisible, this.#showsLocks] = [isVisible, showsLocks];
    this.#follow();
    if (!isVisible) this.#publish();
  }

  /** Reacts to a `status` event, which carries the voters and the text of each finding. */
  takeStatus() {
    const warnings = JSON.stringify(this.#model.status.warnings);
    if (warnings !== this.#warnings) this.#self.refresh();
    this.#warnings = warnings;
    this.#follow();
  }

  /** @returns {Report} */
  report() {
    const findings = this.#self.value?.findings ?? [];
    const problems = problemsOf({ findings, members: this.#model.members, catalogue: this.catalogue.value, council: this.council.value, now: this.#model.now() });
    const sources = [this.#self, this.catalogue, ...(this.hasCouncil === false ? [] : [this.council])];
    const failure = sources.find((source) => source.failure !== '')?.failure ?? '';
    if (problems.length > 0) return { problems, failure, condition: problems[0].severity, headline: counted(problems.length, 'problem') };
    if (sources.every(({ value }) => value !== null)) return { problems, failure, condition: 'healthy', headline: 'No problems' };
    return { problems, failure, condition: 'unknown', headline: failure === '' ? 'Checking health' : 'Health unknown' };
  }

  #follow() {
    const key = this.#isVisible ? 'cluster' : null;
    this.#self.follow(key);
    this.catalogue.follow(key);
    this.council.follow(this.hasCouncil ? key : null);
  }

  #publish() {
    const catalogue = this.catalogue.value;
    this.#model.setTroubles(catalogue && troublesOf(catalogue.failing, this.#self.value?.findings ?? []));
    this.#onChange();
  }
}
