// The certificate of an expiry, drawn to scale: the silence of the lease above, and the
// leader that decided below.

import { bar, endMark } from './lines.js';
import { shortenNames } from './names.js';
import { html, isPhone, nothing, svg } from './ui.js';
import { formatDuration, formatNumber, formatTime } from './words.js';

/** @import { Certificate } from './wire.js' */

const LEASE_Y = 46;
const LEADER_Y = 80;

/** @param {number} part */
const percent = (part) => `${(100 * part).toFixed(2)}%`;

/**
 * Returns a figure that fills the width of its parent. The width of its <svg> is the time
 * from the last heartbeat to the end.
 * @param {Certificate} certificate
 */
export function certificateFigure(certificate) {
  if (certificate.cause !== 'expired' || certificate.pinged || certificate.with_parent) return nothing;
  const { id, judge, ttl_ms: ttlMs, overdue_ms: overdueMs } = certificate;
  const leastPart = isPhone() ? 0.045 : 0.018; // At least 6 px, so that a few milliseconds can be seen.
  const ttlPart = Math.min(1 - leastPart, ttlMs / (ttlMs + overdueMs));
  const label = `${id} was silent for its TTL of ${formatDuration(ttlMs)} and ${formatDuration(overdueMs)} more`;
  return html`<div class="certificate-figure" role="img" aria-label=${label}>
    <div><b>${shortenNames([id], isPhone() ? 10 : 20).get(id)}</b><b>${judge}</b></div>
    <svg height="116">
      <rect class="overdue" x=${percent(ttlPart)} y="24" width=${percent(1 - ttlPart)} height="66" />
      <line class="bar-absent" x2="100%" y1=${LEASE_Y} y2=${LEASE_Y} />
      ${certificate.last_seq ? bar('alive', -20, 0, LEASE_Y) : nothing}
      <circle class="heartbeat" cy=${LEASE_Y} r="5" />
      <line class="deadline" x1=${percent(ttlPart)} x2=${percent(ttlPart)} y1="24" y2="90" />
      ${leaderLine(certificate, leastPart)}${heartbeatLabels(certificate)}${ttlLabels(ttlMs, ttlPart)}
      <svg x="100%" overflow="visible">
        ${endMark('expired', 1, LEASE_Y, 4.5)}${bar('alive', -1, 20, LEADER_Y)}
        <text class="end" x="-2" y="14">expired</text>
        <text class="end" x="-2" y="112">+${formatDuration(overdueMs)}</text>
      </svg>
    </svg>
  </div>`;
}

/** @param {Certificate} certificate */
function heartbeatLabels({ at, last_seq, last_renewed_at, last_renewal_age_ms }) {
  const time = new Date(last_renewed_at ?? Date.parse(at) - last_renewal_age_ms);
  const heartbeat = isPhone() ? 'last heartbeat' : `last heartbeat, seq ${formatNumber(last_seq)}`;
  const x = isPhone() ? -20 : -5;
  return svg`<text x=${x} y="14">${last_seq ? heartbeat : 'registered'}</text>
    <text x=${x} y="112">${formatTime(time.getTime())}${isPhone() ? '' : time.toISOString().slice(19, 23)}</text>`;
}

/**
 * Names the end of the TTL: between the lines if it is too near the heartbeat's labels.
 * @param {number} ttlMs
 * @param {number} ttlPart
 */
function ttlLabels(ttlMs, ttlPart) {
  const x = percent(ttlPart);
  if (ttlPart < (isPhone() ? 0.9 : 0.65)) {
    const before = ttlPart > 0.5;
    return svg`<text x=${x} dx=${before ? -8 : 8} y="38" text-anchor=${before ? 'end' : 'start'}>TTL of ${formatDuration(ttlMs)} over</text>`;
  }
  return svg`<text x=${x} dx="-7" y="14" text-anchor="end">TTL over</text>
    <text x=${x} dx="-7" y="112" text-anchor="end">${formatDuration(ttlMs)}</text>
    <text x="50%" y="38" text-anchor="middle">silent</text>`;
}

/**
 * A certificate says how long the leader stalled but not when, so the gap is in the middle.
 * The TTL did not run during the stall.
 * @param {Certificate} certificate
 * @param {number} leastPart
 */
function leaderLine({ judge_stall_ms: stallMs, ttl_ms, overdue_ms }, leastPart) {
  const stallPart = stallMs && Math.max(leastPart, stallMs / (ttl_ms + overdue_ms + stallMs));
  return svg`${bar('alive', -20, 1, LEADER_Y)}
    <rect class="bar-alive" y=${LEADER_Y - 3} width="100%" height="6" />
    <rect class="line-veil" x=${percent((1 - stallPart) / 2)} y=${LEADER_Y - 3} width=${percent(stallPart)} height="6" />
    <text x="48%" y="72" text-anchor="middle">${stallMs ? `stalled ${formatDuration(stallMs)} in all` : 'ran without a stall'}</text>`;
}
