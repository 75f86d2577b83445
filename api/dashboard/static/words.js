// Numbers, times and certificates in words. All times are UTC.

/** @import { Certificate } from './wire.js' */

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;

/** An expiry this long after the TTL needs an explanation, as in `rollcall why`. */
export const LATE_EXPIRY_MS = 1000;

const numberFormat = new Intl.NumberFormat('en-US');

/** @param {number} number */
export const formatNumber = (number) => numberFormat.format(number);

/**
 * @param {number} count
 * @param {string} noun
 */
export const formatCount = (count, noun, plural = `${noun}s`) => `${formatNumber(count)} ${count === 1 ? noun : plural}`;

/** @param {number | string} time */
export const formatTime = (time) => new Date(time).toISOString().slice(11, 19);

/** @param {number | string} time */
export const formatMinute = (time) => formatTime(time).slice(0, 5);

/**
 * Returns a time of day, with its date unless that is today's.
 * @param {number | string} time
 * @param {number} today
 */
export function formatMoment(time, today) {
  const [day, currentDay] = [time, today].map((each) => new Date(each).toISOString().slice(0, 10));
  return formatTime(time) + (day === currentDay ? '' : ` on ${day}`);
}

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
 * Returns "a, b and c".
 * @param {string[]} words
 */
export function joinWords(words, conjunction = 'and') {
  return words.length < 2 ? words.join('') : `${words.slice(0, -1).join(', ')} ${conjunction} ${words.at(-1)}`;
}

/** @param {number} spanMs */
export const spanName = (spanMs) => (spanMs < HOUR_MS ? formatCount(spanMs / MINUTE_MS, 'minute') : formatCount(spanMs / HOUR_MS, 'hour'));

/** @param {number} spanMs */
export const spanWords = (spanMs) => (spanMs === HOUR_MS ? 'within the hour' : `within ${spanName(spanMs)}`);

/**
 * Returns "54 alive, 1 draining" or "54 were alive, 1 was draining", without the zeros.
 * @param {Record<string, number>} counts
 */
export function countWords(counts, pastTense = false) {
  return Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([state, count]) => `${pastTense ? formatCount(count, 'was', 'were') : formatNumber(count)} ${state}`)
    .join(', ');
}

/**
 * Shortens the node's reason for a hold. A reason in other words stays as it is.
 * @param {string} reason
 */
export function shortHoldReason(reason) {
  return reason.replace(/ leases of service \S+ fell/, ' fell').replace(/within 1m0s$/, 'within a minute');
}

/**
 * Says why a lease ended.
 * @param {Certificate} certificate
 */
export function certificateSentence(certificate) {
  const { id, cause, evicted_by: tokenId } = certificate;
  const at = formatTime(certificate.at);
  switch (cause) {
    case 'expired':
      return `${explainExpiry(certificate)} ${explainLeader(certificate)}`;
    case 'left':
      return `${id} left by itself at ${at}.`;
    case 'evicted':
      return `An operator evicted ${id} at ${at}${tokenId ? `, with token ${tokenId}` : ''}.`;
    case 'replaced':
      return `A newer registration took ${id} over at ${at}.`;
    default:
      return `The lease of ${id} ended at ${at}: ${cause}.`;
  }
}

/** @param {Certificate} certificate */
function explainExpiry({ id, at, judge, last_seq, last_renewal_age_ms, ttl_ms, overdue_ms }) {
  const [what, since] = last_seq ? ['went silent', 'the last heartbeat'] : ['was never renewed', 'it registered'];
  return `${id} ${what}. Its lease expired at ${formatTime(at)}, ${formatDuration(last_renewal_age_ms)} after ${since}: ` +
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
