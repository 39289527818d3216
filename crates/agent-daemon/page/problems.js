// @ts-check
// Builds the list of problems. An agent's findings omit what only other agents report, such as their
// failing checks, so the services and the council fill those gaps. Independent of the document.

import { instanceCount, isUnavailable } from './catalogue.js';
import { counted, legible, nameList, spell } from './text.js';

/**
 * @typedef {'critical' | 'warning'} Severity
 * @typedef {{type: string, names: string[]}} Subject
 * @typedef {{kind: string, severity: Severity, members: string[], text: string, subject?: Subject, cause?: string, fix?: string, fix_on?: string[]}} Finding
 * @typedef {{severity: Severity, subject: Subject, members: string[], cause: string, fix: string, fixOn?: string[]}} Problem
 * @typedef {import('./condition.js').Member} Member
 * @typedef {import('./catalogue.js').Instance} Instance
 * @typedef {import('./catalogue.js').Catalogue} Catalogue
 * @typedef {import('./council.js').Council} Council
 * @typedef {(kind: string, member?: string) => boolean} IsReported whether a finding already covers a problem
 */

/** The time within which the finding about a dead member is expected. */
const FINDING_DELAY_MS = 10_000;

/**
 * @param {{findings: Finding[], members: Map<string, Member>, catalogue: ?Catalogue, council: ?Council, now: number}} sources
 * @returns {Problem[]} critical problems first
 */
export function problemsOf({ findings, members, catalogue, council, now }) {
  /** @type {IsReported} */
  const isReported = (kind, member) => findings.some((finding) => finding.kind === kind && (member === undefined || finding.members.includes(member)));
  const problems = [
    ...findings.map(ofFinding),
    ...ofNewlyDead(members, now, isReported),
    ...(council === null ? [] : [...ofQuorum(council, isReported), ...ofJobs(council, isReported)]),
    ...(catalogue === null ? [] : ofServices(catalogue, members, isReported)),
    ...ofSuspects(members),
  ];
  return problems.sort((a, b) => Number(b.severity === 'critical') - Number(a.severity === 'critical'));
}

/**
 * @param {Finding} finding
 * @returns {Problem}
 */
function ofFinding({ severity, members, text, subject, cause, fix, fix_on: fixOn }) {
  const sentences = cause && fix ? { cause: legible(cause), fix: legible(fix), fixOn } : { cause: legible(text), fix: '' };
  return { severity, subject: subject ?? { type: 'member', names: members }, members, ...sentences };
}

/**
 * @param {Catalogue} catalogue
 * @param {Map<string, Member>} members
 * @param {IsReported} isReported
 * @returns {Problem[]}
 */
function ofServices({ services, failing }, members, isReported) {
  /** @type {Map<string, Instance[]>} */
  const byService = new Map(services.map(({ name }) => [name, []]));
  for (const instance of failing) {
    // A dead or suspect member is one problem, however many services it runs.
    const isCovered = members.get(instance.member)?.state !== 'alive' || (instance.status === 'critical' && isReported('service_critical', instance.member));
    if (!isCovered) byService.get(instance.service)?.push(instance);
  }
  return services.flatMap((service) => {
    const instances = byService.get(service.name) ?? [];
    return instances.length === 0 || (isUnavailable(service) && isReported('service_down')) ? [] : [ofService(service, instances)];
  });
}

/**
 * @param {import('./catalogue.js').Service} service
 * @param {Instance[]} failing
 * @returns {Problem}
 */
function ofService(service, failing) {
  const [critical, warning] = ['critical', 'warning'].map((wanted) => [...new Set(failing.filter(({ status }) => status === wanted).map(({ member }) => member))]);
  const clauses = [critical.length > 0 && `is failing its health checks on ${nameList(critical)}`, warning.length > 0 && `has a warning on ${nameList(warning)}`];
  return {
    severity: isUnavailable(service) ? 'critical' : 'warning',
    subject: { type: 'service', names: [service.name] },
    members: [...new Set([...critical, ...warning])],
    cause: `The service ${spell(service.name)} ${clauses.filter(Boolean).join(', and ')}.`,
    fix: `${service.passing} of ${counted(instanceCount(service), 'instance')} ${service.passing === 1 ? 'is' : 'are'} passing. Open the service to read the check output.`,
  };
}

/**
 * @param {Council} council
 * @param {IsReported} isReported
 * @returns {Problem[]}
 */
function ofQuorum({ leader, voters }, isReported) {
  if (isReported('council_without_majority')) return [];
  const absent = voters.filter(({ problem }) => problem !== null).map(({ name }) => name);
  const common = { subject: { type: 'council', names: [] }, fix: 'Run `mingle council status` for the reason, then restart or reconnect the affected voters.' };
  if (leader === null) return [{ ...common, severity: 'critical', members: absent, cause: 'This agent cannot reach a quorum of the council, so it cannot acquire locks.' }];
  const members = absent.filter((name) => !['no_spare_voter', 'voter_missing', 'voter_failing'].some((kind) => isReported(kind, name)));
  return members.length === 0 ? [] : [{ ...common, severity: 'warning', members, cause: `${namesAre(members)} not voting in the council.` }];
}

/**
 * @param {Council} council
 * @param {IsReported} isReported
 * @returns {Problem[]}
 */
function ofJobs({ runs }, isReported) {
  const groups = [
    { kind: 'job_overdue', jobs: runs.filter(({ overdue }) => overdue), what: 'did not succeed for a whole period' },
    { kind: 'job_failed', jobs: runs.filter(({ overdue, outcome }) => !overdue && ['failed', 'lost'].includes(outcome)), what: 'did not succeed on the last run' },
  ];
  return groups.filter(({ kind, jobs }) => jobs.length > 0 && !isReported(kind)).map(({ jobs, what }) => {
    const names = jobs.map(({ name }) => name);
    return {
      severity: 'warning',
      subject: { type: 'job', names },
      members: [...new Set(jobs.map(({ member }) => member))],
      cause: `The ${names.length === 1 ? 'job' : 'jobs'} ${nameList(names)} ${what}.`,
      fix: 'Check the logs on the members that run the job. To retire a job, run `mingle council forget NAME`.',
    };
  });
}

/**
 * @param {Map<string, Member>} members
 * @returns {Problem[]}
 */
function ofSuspects(members) {
  const names = [...members.values()].filter(({ state }) => state === 'suspect').map(({ name }) => name);
  if (names.length === 0) return [];
  const fix = 'A suspect member has missed a probe, and is declared dead unless it responds soon.';
  return [{ severity: 'warning', subject: { type: 'member', names }, members: names, cause: `${namesAre(names)} suspect.`, fix }];
}

/**
 * Stands in for a finding that has not arrived yet, so that the cluster never looks healthy in between.
 * @param {Map<string, Member>} members
 * @param {number} now
 * @param {IsReported} isReported
 * @returns {Problem[]}
 */
function ofNewlyDead(members, now, isReported) {
  if (isReported('member_dead') || isReported('resting')) return [];
  const names = [...members.values()].filter(({ state, since }) => state === 'dead' && now - Date.parse(since) < FINDING_DELAY_MS).map(({ name }) => name);
  return names.length === 0 ? [] : [{ severity: 'warning', subject: { type: 'member', names }, members: names, cause: `${namesAre(names)} dead.`, fix: '' }];
}

/**
 * @param {string[]} names
 * @returns {string} `a is`, or `a and b are`
 */
function namesAre(names) {
  return `${nameList(names)} ${names.length === 1 ? 'is' : 'are'}`;
}
