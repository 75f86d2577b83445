// Numbers, times and certificates in words. Times are in the zone that the user chose.

import { markControls } from './visible.js';

/** @import { Certificate, Lease } from './wire.js' */

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;

/** An expiry this long after the TTL needs an explanation, as in `rollcall why`. */
const LATE_EXPIRY_MS = 1000;

const ZONE_KEY = 'rollcall.zone';

const numberFormat = new Intl.NumberFormat('en-US');

/** @param {number} number */
export const formatNumber = (number) => numberFormat.format(number);

/**
 * @param {number} count
 * @param {string} noun
 */
export const formatCount = (count, noun, plural = `${noun}s`) => `${formatNumber(count)} ${count === 1 ? noun : plural}`;

/**
 * Returns "99.95 %". It rounds down, so that only the whole is 100 %.
 * @param {number} part
 * @param {number} whole
 */
export function formatPercent(part, whole, decimals = 2) {
  if (part === whole) return '100 %';

  const scale = 10 ** decimals;
  return `${(Math.floor((100 * scale * part) / whole) / scale).toFixed(decimals)} %`;
}

/**
 * Returns the available part of a time.
 * @param {number} observedMs
 * @param {number} downMs
 */
export const formatAvailability = (observedMs, downMs) => formatPercent(Math.max(0, observedMs - downMs), observedMs);

let utc = false;
try {
  utc = localStorage.getItem(ZONE_KEY) === 'utc';
} catch {
  // The browser forbids storage, so a choice lasts until the page is reloaded.
}

export const usesUTC = () => utc;

/** The name of the browser's zone, such as "Europe/Berlin". */
export const LOCAL_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

export const chosenZone = () => (utc ? 'UTC' : LOCAL_ZONE);

/** @param {'local' | 'utc'} zone */
export function chooseZone(zone) {
  utc = zone === 'utc';
  try {
    localStorage.setItem(ZONE_KEY, zone);
  } catch {
    // As above.
  }
}

/**
 * Returns how far the chosen zone is ahead of UTC at a time.
 * @param {number | string} time
 */
export const zoneOffsetMs = (time) => (utc ? 0 : -new Date(time).getTimezoneOffset() * MINUTE_MS);

/**
 * Returns "UTC" or "UTC+05:30". Abbreviations such as IST are ambiguous.
 * @param {number | string} [time] matters in a zone with daylight saving time
 */
export function zoneName(time = Date.now()) {
  const offset = zoneOffsetMs(time);
  return offset ? `UTC${offset > 0 ? '+' : '-'}${new Date(Math.abs(offset)).toISOString().slice(11, 16)}` : 'UTC';
}

/**
 * Returns the first moment of the day that includes a time.
 * @param {number | string} time
 */
export const startOfDay = (time) => (utc ? new Date(time).setUTCHours(0, 0, 0, 0) : new Date(time).setHours(0, 0, 0, 0));

/** @param {number | string} time */
const wallClock = (time) => new Date(new Date(time).getTime() + zoneOffsetMs(time)).toISOString();

/** @param {number | string} time */
export const formatDate = (time) => wallClock(time).slice(0, 10);

/** @param {number | string} time */
export const formatTime = (time) => wallClock(time).slice(11, 19);

/** @param {number | string} time */
export const formatMinute = (time) => formatTime(time).slice(0, 5);

/**
 * Returns a time of day, with its date unless that is today's.
 * @param {number | string} time
 */
export function formatMoment(time, today = Date.now()) {
  return formatTime(time) + (formatDate(time) === formatDate(today) ? '' : ` on ${formatDate(time)}`);
}

/**
 * Returns "03:10:07 UTC+01:00 on 2026-03-01", for text that leaves the page.
 * @param {number | string} time
 */
export const formatInFull = (time) => `${formatTime(time)} ${zoneName(time)} on ${formatDate(time)}`;

/**
 * Returns "102 ms", "5.1 s", "7 min 35 s", "2 h" or "1 day 3 h".
 * @param {number} ms
 */
export function formatDuration(ms) {
  if (ms < 999.5) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 59_950) return `${Math.round(ms / 100) / 10} s`;
  const seconds = Math.round(ms / 1000);
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  /** @type {(count: number, unit: string) => string} */
  const rest = (count, unit) => (count ? ` ${count} ${unit}` : '');
  if (minutes < 60) return `${minutes} min${rest(seconds % 60, 's')}`;
  if (hours < 24) return `${hours} h${rest(minutes % 60, 'min')}`;
  return formatCount(Math.floor(hours / 24), 'day') + rest(hours % 24, 'h');
}

/**
 * Returns a duration without the seconds that would keep the text moving.
 * @param {number} ms
 */
export const formatRoughly = (ms) => formatDuration(ms < 60_000 ? Math.max(1000, Math.round(ms / 1000) * 1000) : Math.round(ms / 60_000) * 60_000);

/**
 * Returns "a, b and c".
 * @param {string[]} words
 */
export function joinWords(words, conjunction = 'and') {
  return words.length < 2 ? words.join('') : `${words.slice(0, -1).join(', ')} ${conjunction} ${words.at(-1)}`;
}

/**
 * Returns "54 alive, 1 draining" or "54 were alive, 1 was draining", without the zeros.
 * @param {Record<string, number>} counts
 */
export function countWords(counts, past = false) {
  return Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([state, count]) => `${past ? formatCount(count, 'was', 'were') : formatNumber(count)} ${state}`)
    .join(', ');
}

/**
 * Shortens the node's reason for a hold. A reason in other words stays as it is.
 * @param {string} reason
 */
export function shortHoldReason(reason) {
  return reason.replace(/ leases of service \S+ fell/, ' fell').replace(/within 1m0s\b/, 'within a minute');
}

/**
 * Returns the cause of an end, or "failed" for a leave as failed.
 * @param {Certificate} certificate
 */
export const endOf = ({ failed, cause }) => (failed ? 'failed' : cause);

/** @param {string | undefined} end as endOf returns it */
export const isDeath = (end) => end === 'expired' || end === 'evicted' || end === 'failed';

export const LIVE = ['alive', 'draining', 'critical', 'held'];

/** @param {{state: string}} instance */
export const isLive = ({ state }) => LIVE.includes(state);

/** @param {{state: string}} instance */
export const isDead = ({ state }) => isDeath(state);

/** @type {Record<string, string>} The states of a lease for which a thing has another word. */
const STATE_NAMES = { alive: 'up', critical: 'unhealthy', expired: 'dead (no heartbeat)', failed: 'dead (failed)', evicted: 'dead (evicted)' };

/**
 * Returns the name of a state, of a lease that lives or has ended. The lease of a job does not tell whether the job is late or hung.
 * @param {string} state
 */
export const stateName = (state, pinged = false) => (isDeath(state) && pinged ? state : STATE_NAMES[state] ?? state);

/**
 * Returns the name of a live lease's state, with a remark if over half of its TTL has passed without a heartbeat.
 * @param {string} state
 * @param {string} shown "silent", or else the state
 */
export const liveStateName = (state, shown) => stateName(state) + (shown === 'silent' ? ', but silent' : '');

/**
 * Returns what happened at the end of a lease.
 * @param {string} cause
 */
export const causeName = (cause, pinged = false) => (cause === 'expired' && !pinged ? 'fell silent' : cause);

/** @param {string} text */
export const capitalize = (text) => text.replace(/^./, (letter) => letter.toUpperCase());

/**
 * Returns the cause of an end in a few words, without the figures that differ from one lease to the next.
 * @param {Certificate} certificate
 */
export function endCause({ cause, failed, reason, pinged, with_parent: withParent }) {
  if (withParent) return 'ended with a parent';
  return failed ? `failed${reason ? `: ${quote(reason)}` : ''}` : causeName(cause, pinged);
}

/**
 * Returns the state of a live lease, or "critical" if a check keeps it draining.
 * @param {Lease} lease
 */
export const stateOfLease = ({ state, check }) => (state === 'draining' && check ? 'critical' : state);

/**
 * Quotes a client's text, so that it cannot pass for the page's own words.
 * @param {string} text
 */
export const quote = (text) => `“${markControls(text.trim())}”`;

/**
 * Says why a lease ended.
 * @param {Certificate} certificate
 */
export const certificateSentence = (certificate) => explainEnd(certificate, formatMoment(certificate.at));

/**
 * Returns certificateSentence with the date and the zone, for the clipboard.
 * @param {Certificate} certificate
 */
export const copiedSentence = (certificate) => explainEnd(certificate, formatInFull(certificate.at));

/**
 * @param {Certificate} certificate
 * @param {string} at
 */
function explainEnd(certificate, at) {
  const { id, cause, reason, evicted_by: tokenId } = certificate;
  if (certificate.with_parent) {
    const fate = certificate.failed ? 'failed' : { expired: 'went silent', evicted: 'was evicted', replaced: 'was taken over' }[cause] ?? cause;
    return `${id} ended at ${at} with its parent ${certificate.parent?.id}, which ${fate}${reason ? `: ${quote(reason)}` : ''}.`;
  }
  if (certificate.failed) return `${id} failed at ${at}${reason ? `: ${quote(reason)}` : ', and gave no reason'}.`;
  switch (cause) {
    case 'expired':
      return certificate.pinged ? explainMissedPing(certificate, at) : `${explainExpiry(certificate, at)} ${explainLeader(certificate)}`;
    case 'left':
      return certificate.pinged ? `${id} was paused or retired at ${at}.` : `${id} left by itself at ${at}.`;
    case 'evicted':
      return `An operator evicted ${id} at ${at}${tokenId ? `, with token ${tokenId}` : ''}.`;
    case 'replaced':
      return `A newer registration took ${id} over at ${at}.`;
    default:
      return `The lease of ${id} ended at ${at}: ${cause}.`;
  }
}

/**
 * @param {Certificate} certificate
 * @param {string} at
 */
function explainMissedPing({ id, last_renewal_age_ms, ttl_ms }, at) {
  return `${id} missed a run, or a run took too long. Its lease expired at ${at}, ${formatDuration(last_renewal_age_ms)} after the last ping; ` +
    `one was due within ${formatDuration(ttl_ms)}.`;
}

/**
 * @param {Certificate} certificate
 * @param {string} at
 */
function explainExpiry({ id, judge, last_seq, last_renewal_age_ms, ttl_ms, overdue_ms }, at) {
  const [what, since] = last_seq ? ['went silent', 'the last heartbeat'] : ['was never renewed', 'it registered'];
  return `${id} ${what}. Its lease expired at ${at}, ${formatDuration(last_renewal_age_ms)} after ${since}: ` +
    `the TTL of ${formatDuration(ttl_ms)}, and ${formatDuration(overdue_ms)} until ${judge} decided.`;
}

/** @param {Certificate} certificate */
function explainLeader({ id, judge, judge_stall_ms, overdue_ms }) {
  if (judge_stall_ms) return `${judge} itself had not run for another ${formatDuration(judge_stall_ms)}, which was not counted against ${id}.`;
  if (overdue_ms > LATE_EXPIRY_MS) {
    return `${judge} had not stalled: a lease gets more time after a change of leader or a restart, while commits are slow, and while it is held.`;
  }
  return `${judge} had run without a stall.`;
}

/** @type {Record<string, string>} */
const PAST = { is: 'was', are: 'were', has: 'had', have: 'had', keeps: 'kept', keep: 'kept', lacks: 'lacked' };

/** @param {string} words only their first verb changes, since a client's text may follow it */
export const pastTense = (words) => words.replace(/(?<!\S)(is|are|has|have|keeps?|lacks)(?!\S)/, (verb) => PAST[verb]);
