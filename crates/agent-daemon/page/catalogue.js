// @ts-check
// Fetches services, their instances and their checks. Independent of the document.

import { getWithin, Refusal } from './api.js';

/**
 * @typedef {'passing' | 'warning' | 'draining' | 'critical'} Status
 * @typedef {{name: string, last_known: number, tags: string[]} & Record<Status, number>} Service
 * @typedef {object} Instance
 * @property {string} service
 * @property {string} id
 * @property {string} member
 * @property {string} address
 * @property {Status} status
 * @property {?string} reason set if the status depends on the member, not only on the checks
 * @property {string[]} tags
 * @property {Record<string, string>} meta
 * @property {number} weight
 * @property {?string} zone
 * @typedef {{id: string, kind: string, of_node: boolean, status: Status, since: string, output: string}} Check
 * @typedef {{instance: Instance, checks: ?Check[], unknown: ?string}} Checked
 * @typedef {{services: Service[], failing: Instance[], costMs: number}} Catalogue
 *   `costMs` is added to the polling interval, so that a large cluster is polled less often.
 */

/** @type {Status[]} From best to worst. */
export const STATUSES = ['passing', 'warning', 'draining', 'critical'];
/** The agent queries at most this many members for the checks of one service. */
export const MAX_QUERIED = 32;
/** A browser opens at most six connections to the agent, and other requests need some of them. */
const CONCURRENT = 3;
const REQUEST_COST_MS = 20;
const INSTANCE_COST_MS = 0.5;

/**
 * Fetches all services, worst first, and their failing instances. The agent responds from memory.
 * @param {AbortSignal} signal
 * @returns {Promise<Catalogue>}
 */
export async function loadCatalogue(signal) {
  /** @type {Service[]} */
  const services = await getWithin('/v1/services', signal);
  services.sort((a, b) => urgency(b) - urgency(a) || a.passing / instanceCount(a) - b.passing / instanceCount(b));
  const affected = services.filter(({ warning, critical }) => warning + critical > 0);
  const instances = await collect(affected, ({ name }) => loadInstances(name, signal));
  const failing = instances.filter(({ status }) => status === 'warning' || status === 'critical');
  return { services, failing, costMs: cost(affected.length, instances.length) };
}

/**
 * Fetches the instances on one member, worst first. No endpoint lists them, so the Prometheus targets
 * serve as an index. Those omit instances without a port, whose services are therefore fetched too.
 * @param {string} member
 * @param {AbortSignal} signal
 * @returns {Promise<{instances: Instance[], costMs: number}>}
 */
export async function loadInstancesOn(member, signal) {
  /** @type {[Service[], {labels: Record<string, string>}[]]} */
  const [services, targets] = await Promise.all([getWithin('/v1/services', signal), getWithin('/v1/targets', signal)]);
  /** @type {Map<string, number>} The number of instances of each service that are known to run on other members. */
  const elsewhere = new Map();
  for (const { labels: { __meta_mingle_service: service, __meta_mingle_member: host } } of targets) {
    if (host !== member) elsewhere.set(service, (elsewhere.get(service) ?? 0) + 1);
  }
  const candidates = services.filter((service) => instanceCount(service) !== elsewhere.get(service.name));
  const all = await collect(candidates, ({ name }) => loadInstances(name, signal));
  const instances = all.filter((instance) => instance.member === member);
  instances.sort((a, b) => STATUSES.indexOf(b.status) - STATUSES.indexOf(a.status));
  return { instances, costMs: cost(candidates.length, targets.length + all.length) };
}

/**
 * Fetches the instances of these services with their checks, for which the agent queries other members.
 * @param {string[]} names
 * @param {AbortSignal} signal
 * @returns {Promise<Checked[]>} the worst of each service first
 */
export function loadChecks(names, signal) {
  return collect(names, (name) => getWithin(`/v1/services/${encodeURIComponent(name)}/why?hosts`, signal).catch((error) => {
    if (error instanceof Refusal && error.status === 404) return [];
    throw error;
  }));
}

/**
 * @param {Service} service
 * @returns {number}
 */
export function instanceCount(service) {
  return STATUSES.reduce((sum, status) => sum + service[status], 0);
}

/**
 * @param {Service} service
 * @returns {boolean} whether no instance receives traffic
 */
export function isUnavailable({ passing, warning }) {
  return passing + warning === 0;
}

/**
 * @param {Service} service
 * @returns {number} higher for a service that needs attention sooner
 */
function urgency(service) {
  return 4 * Number(isUnavailable(service)) + 2 * Number(service.critical > 0) + Number(service.warning > 0);
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<Instance[]>}
 */
function loadInstances(name, signal) {
  return getWithin(`/v1/services/${encodeURIComponent(name)}?hosts`, signal);
}

/**
 * @param {number} requests
 * @param {number} instances
 * @returns {number} milliseconds
 */
function cost(requests, instances) {
  return requests * REQUEST_COST_MS + instances * INSTANCE_COST_MS;
}

/**
 * Loads a list for each key, a few at a time, and concatenates the lists.
 * @template Key, Item
 * @param {Key[]} keys
 * @param {(key: Key) => Promise<Item[]>} load
 * @returns {Promise<Item[]>}
 */
async function collect(keys, load) {
  const lists = [];
  for (let first = 0; first < keys.length; first += CONCURRENT) lists.push(...await Promise.all(keys.slice(first, first + CONCURRENT).map(load)));
  return lists.flat();
}
