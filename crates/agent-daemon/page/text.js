// Formats names, times and numbers. Independent of the document.

/** Characters that are invisible, or that change how their neighbours are displayed. */
const UNSEEN = /[\p{Cc}\p{Cf}\p{Cs}\p{Co}\p{Cn}\p{Zl}\p{Zp}\u115f\u1160\u3164\uffa0]/gu;

/**
 * Escapes a text that a peer chose, so that two different texts never look alike. Invisible
 * characters become `\u{…}`.
 */
export function spell(text) {
  return text === '' ? '(empty)' : legible(String(text).replaceAll('\\', '\\\\'));
}

/**
 * Escapes invisible characters in a sentence from the agent, in which names are already escaped.
 */
export function legible(text) {
  return text.replace(UNSEEN, (character) => `\\u{${character.codePointAt(0).toString(16)}}`);
}

/** Returns a member's status as a word. A member on its way out is `leaving`, unless it has a problem. */
export function statusOf({ leaving, condition }) {
  return leaving && ['healthy', 'alive'].includes(condition) ? 'leaving' : condition;
}

/** The most names in one sentence. */
const MAX_NAMED = 3;

/** Lists names that peers chose: `a and b`, `a, b, c and 2 more`. */
export function nameList(names) {
  const parts = names.slice(0, MAX_NAMED).map(spell);
  if (names.length > MAX_NAMED) parts.push(`${grouped(names.length - MAX_NAMED)} more`);
  return parts.length < 2 ? parts.join('') : `${parts.slice(0, -1).join(', ')} and ${parts.at(-1)}`;
}

/** Returns the URL at which a member is reached, or else its address. */
export function placeOf(member) {
  const url = member.tags['mingle.url'];
  return url === undefined ? member.address : spell(url);
}

/**
 * Splits a host name from its domain. A name that ends with a digit, such as an IP
 * address, has no domain.
 * @returns {[string[], string]} the characters of the host name, and the domain
 */
function splitDomain(name) {
  const [, host, domain] = /^([^.]+)(\..*[a-z])$/i.exec(name) ?? [null, name, ''];
  return [[...host], domain];
}

/**
 * Shortens a name to at most `most` characters. The end of the domain goes first, because other
 * hosts share it. Then the middle of the host name goes, because similar names differ at their
 * ends.
 */
export function shorten(name, most) {
  const letters = [...name];
  if (letters.length <= most) return name;
  const [host] = splitDomain(name);
  if (host.length < Math.min(most, letters.length)) return `${letters.slice(0, most - 1).join('')}…`;
  const tail = Math.floor((most - 1) / 2);
  return `${host.slice(0, most - 1 - tail).join('')}…${host.slice(-tail).join('')}`;
}

/** Host names up to this length are not split. */
const WHOLE = 10;
/** The length of the end that a longer host name always keeps. */
const TAIL = 6;

/**
 * Splits a name into parts, so that the style sheet can shorten it to any width; see
 * `shortened` in dom.js.
 */
export function nameParts(name) {
  const [host, domain] = splitDomain(name);
  const end = host.length > WHOLE ? host.length - TAIL : host.length;
  return { head: host.slice(0, end).join(''), tail: host.slice(end).join(''), domain };
}

/** Formats the tags of a member, each as `key=value`. */
export function tagList(tags) {
  return Object.entries(tags).map(([key, value]) => `${key === '' ? '' : spell(key)}=${value === '' ? '' : spell(value)}`);
}

/** Formats a duration with one or two units: `45 s`, `12 min`, `3 h 20 min`. */
export function duration(seconds) {
  if (!Number.isFinite(seconds)) return '';
  const whole = Math.max(0, Math.floor(seconds));
  if (whole < 60) return `${whole} s`;
  if (whole < 3600) return `${Math.floor(whole / 60)} min`;
  if (whole < 86_400) return pair(whole, 3600, 'h', 60, 'min');
  return pair(whole, 86_400, 'd', 3600, 'h');
}

function pair(whole, large, largeUnit, small, smallUnit) {
  const number = Math.floor(whole / large);
  const rest = number < 10 ? Math.floor((whole % large) / small) : 0;
  return rest === 0 ? `${number} ${largeUnit}` : `${number} ${largeUnit} ${rest} ${smallUnit}`;
}

/** Formats milliseconds with two or three digits: `0.21 ms`, `12 ms`, `3.0 s`. */
export function milliseconds(value) {
  if (value === null || value === undefined) return '';
  if (value >= 10_000) return duration(value / 1000);
  if (value >= 1000) return `${(value / 1000).toFixed(1)} s`;
  return `${value === 0 ? '0' : value.toFixed(value < 1 ? 2 : value < 10 ? 1 : 0)} ms`;
}

/** Formats a number with a decimal prefix: `950`, `1.2 k`. */
export function scaled(value) {
  return inSteps(value, 1000, ['', ' k', ' M', ' G']);
}

/** Formats a size in the units of the commands: `266 bytes`, `1.5 KiB`, `64 MiB`. */
export function size(bytes) {
  return bytes === 1 ? '1 byte' : inSteps(bytes, 1024, [' bytes', ' KiB', ' MiB', ' GiB']);
}

function inSteps(value, factor, units) {
  let step = 0;
  while (value >= factor - 0.5 && step < units.length - 1) {
    value /= factor;
    step += 1;
  }
  return `${Number(value.toFixed(step > 0 && value < 10 ? 1 : 0))}${units[step]}`;
}

/** Formats a whole number with separators: `20,000`. */
export function grouped(number) {
  return number.toLocaleString('en');
}

/**
 * Formats an RFC 3339 time as the time of day in UTC, as in the agent's log. Other
 * days get the date too.
 */
export function clock(time, now) {
  const spelled = new Date(time).toISOString();
  const isToday = spelled.slice(0, 10) === new Date(now).toISOString().slice(0, 10);
  return isToday ? spelled.slice(11, 19) : `${spelled.slice(5, 10)} ${spelled.slice(11, 19)}`;
}

const here = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'long' });

/** Formats a time in full: as the agent sent it, and in the reader's time zone. */
export function fullTime(time) {
  return `${time}, local time ${here.format(new Date(time))}`;
}

/** Describes how the link to a member is degraded. Empty if it is not. */
export function linkWords(degraded) {
  if (!degraded) return '';
  return { streams_only: 'TCP only', helpers_only: 'indirect probes only' }[degraded.kind] ?? spell(degraded.kind);
}

/** Formats a count with its noun: `1 member`, `2 members`. */
export function counted(number, noun) {
  return `${number} ${noun}${number === 1 ? '' : 's'}`;
}
