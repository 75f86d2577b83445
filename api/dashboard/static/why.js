// The end of a lease, word for word as explainEnd in internal/cli/query/why.go prints it.
// browser/why.test.js compares the two.

import { html } from './ui.js';
import { HOUR_MS, LATE_EXPIRY_MS, MINUTE_MS } from './words.js';

/** @import { Certificate } from './wire.js' */

/** @type {Record<string, string>} */
const CAUSES = {
  expired: 'it fell silent and expired',
  left: 'it left by itself',
  evicted: 'an operator evicted it',
  replaced: 'a newer registration of the same id replaced it',
};

/** @param {Certificate} certificate */
export function whyNote(certificate) {
  return html`<p class="why note">In the words of <code>rollcall why</code>: <samp>${explainEnd(certificate).join(' ')}</samp></p>`;
}

/** @param {Certificate} certificate */
function explainEnd(certificate) {
  const { id, cause, at, evicted_by, last_seq, missed } = certificate;
  const time = new Date(at).toISOString().slice(0, 23).replace('T', ' ');
  const age = formatMilliseconds(certificate.last_renewal_age_ms);
  const lines = [`${id} is not alive: ${CAUSES[cause] ?? cause}.`, `It ended at ${time} UTC.`];
  if (certificate.with_parent) return [`${id} is not alive: it ended with its parent ${certificate.parent?.id}.`, lines[1]];
  if (evicted_by) lines.push(`It was evicted with token ${evicted_by}.`);
  lines.push(last_seq ? `Its last renewal, seq ${last_seq}, was ${age} before that.` : `It was registered ${age} before that, and never renewed.`);
  if (cause === 'expired') lines.push(explainExpiry(certificate), explainLeader(certificate));
  if (missed) lines.push(`It had skipped ${missed} sequence ${missed === 1 ? 'number' : 'numbers'} before.`);
  return lines;
}

/** @param {Certificate} certificate */
function explainExpiry({ ttl_ms, judge, term, overdue_ms }) {
  return `Its TTL was ${formatMilliseconds(ttl_ms)}. ` +
    `Node ${judge}, the leader of term ${term}, ended it ${formatMilliseconds(overdue_ms)} after the TTL had passed.`;
}

/** @param {Certificate} certificate */
function explainLeader({ judge_stall_ms, overdue_ms }) {
  if (judge_stall_ms) return `The leader itself had stalled for ${formatMilliseconds(judge_stall_ms)}, which was not counted against the lease.`;
  if (overdue_ms > LATE_EXPIRY_MS) {
    return 'The leader had not stalled: a lease gets more time after a change of leader or a restart, while commits are slow, and while it is held.';
  }
  return 'The leader itself had run without a stall in that time.';
}

/**
 * Returns "102ms", "5.1s", "7m35s" or "26h".
 * @param {number} ms
 */
function formatMilliseconds(ms) {
  if (ms > 0 && ms < 1000) return `${ms}ms`;
  if (ms < 10_000) return `${Math.round(ms / 100) / 10}s`;
  const seconds = ms < HOUR_MS ? Math.round(ms / 1000) : 60 * Math.round(ms / MINUTE_MS);
  const parts = { h: Math.floor(seconds / 3600), m: Math.floor(seconds / 60) % 60, s: seconds % 60 };
  return Object.entries(parts).map(([unit, count]) => (count ? count + unit : '')).join('');
}
