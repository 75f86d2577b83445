// The shapes of the page, as SVG fragments: an id is a line through time that ends in a
// ring while it lives. States differ by shape first; base.css adds the colours.

import { nothing, reducedMotion, svg } from './ui.js';
import { HOUR_MS, MINUTE_MS, formatMinute, zoneOffsetMs } from './words.js';

/** @import { Instance, Period } from './browse.js' */

/**
 * @typedef {object} Scale Places times on a line. All positions are whole pixels.
 * @property {number} width including the ring
 * @property {number} end the position of "now"
 * @property {(time: number) => number} x
 * @property {number} from the time at the left end
 * @property {number} now
 * @property {number[]} ticks the times of the axis
 * @property {number} knownFrom
 * @property {number | null} unknownFrom
 */

/** An arc drains in this many steps. */
const ARC_STEPS = 25;

const RING_RADIUS = 6.2;
const RING_WIDTH = 15;
const TIME_LABEL_WIDTH = 36;
const TICK_MINUTES = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720];

/**
 * Returns the step, from 1 to ARC_STEPS, that shows a part of a ring.
 * @param {number} part
 */
function arcStep(part) {
  const shown = reducedMotion() ? Math.max(1, Math.ceil(part * 4)) / 4 : part;
  return Math.max(1, Math.round(shown * ARC_STEPS));
}

/**
 * @param {string} state alive, silent, draining, critical, held or unknown
 * @param {number} x
 * @param {number} y
 * @param {number} left the part of its TTL that a silent lease has left
 */
export function ring(state, x, y, left = 1) {
  return svg`<g class="ring-${state}" transform="translate(${x} ${y})"><circle r=${RING_RADIUS} />${ringDetail(state, left)}</g>`;
}

/**
 * @param {string} state
 * @param {number} left
 */
function ringDetail(state, left) {
  switch (state) {
    case 'silent':
      return svg`<circle class="arc" r=${RING_RADIUS} transform="rotate(-90)"
        pathLength=${ARC_STEPS} stroke-dasharray="${arcStep(left)} ${ARC_STEPS}" />`;
    case 'draining':
      return svg`<path d="M-6 0a6 6 0 0 0 12 0z" />`;
    case 'critical':
      return svg`<path d="M-4.4 4.4l8.8-8.8" />`;
    case 'held':
      return svg`<path d="M-2.6-2.8h1.8v5.6h-1.8zM.8-2.8h1.8v5.6H.8z" />`;
    default:
      return nothing;
  }
}

/**
 * Returns a cross for an expiry, a triangle for a failure, a square for an eviction, and nothing for other ends.
 * @param {string | undefined} cause
 * @param {number} x
 * @param {number} y
 */
export function endMark(cause, x, y, radius = 4) {
  const size = 2 * radius;
  if (cause === 'evicted') return svg`<rect class="mark-evicted" x=${x - radius} y=${y - radius} width=${size} height=${size} />`;
  if (cause === 'failed') return svg`<path class="mark-failed" d="M${x} ${y - radius - 1}l${radius + 1} ${size + 1}h${-size - 2}z" />`;
  if (cause !== 'expired') return nothing;
  const cross = `M${x - radius} ${y - radius}l${size} ${size}m0 ${-size}l${-size} ${size}`;
  return svg`<path class="mark-halo" d=${cross} /><path class="mark-expired" d=${cross} />`;
}

/**
 * @param {string} state alive, draining, critical, held or absent
 * @param {number} x1
 * @param {number} x2
 * @param {number} y
 */
export function bar(state, x1, x2, y, thickness = 6) {
  if (x2 <= x1) return nothing;
  if (state === 'absent') return svg`<path class="bar-absent" d="M${x1} ${y}H${x2}" />`;
  const height = state === 'draining' || state === 'critical' ? thickness / 3 : thickness;
  return svg`<rect class="bar-${state}" x=${x1} y=${y - height / 2} width=${x2 - x1} height=${height} />`;
}

/** The sign of an id that comes and goes. */
export const zigzag = svg`<path class="mark-flapping" d="M1 11l3-7 3 7 3-7 3 7" />`;

/**
 * Returns times between two times that are round in the chosen zone.
 * @param {number} from
 * @param {number} to
 * @param {number} most
 */
export function timeTicks(from, to, most) {
  const step = MINUTE_MS * (TICK_MINUTES.find((minutes) => minutes * MINUTE_MS * most >= to - from) ?? 24 * 60);
  const ticks = [];
  // Zones differ from UTC, and change, by quarters of an hour.
  const stride = MINUTE_MS * (step < 15 * MINUTE_MS ? 1 : 15);
  for (let time = Math.ceil(from / stride) * stride; time < to; time += stride) {
    if ((time + zoneOffsetMs(time)) % step === 0) ticks.push(time);
  }
  return ticks;
}

/**
 * Returns a scale on which all lines move together, by one pixel at a time.
 * @param {{width: number, time: number, spanMs: number, keptSince: number, unknownSince: number | null}} options
 * @returns {Scale}
 */
export function newScale({ width, time, spanMs, keptSince, unknownSince }) {
  const end = width - RING_WIDTH - 1;
  /** @param {number} at */
  const pixelOf = (at) => Math.floor((at * end) / spanMs);
  /** @param {number} at */
  const x = (at) => Math.max(0, Math.min(end, end - pixelOf(time) + pixelOf(at)));
  const ticks = timeTicks(time - spanMs, time, Math.min(5, end / 44)).filter((tick) => x(tick) > 17 && x(tick) < end - 32);
  const knownFrom = x(keptSince);
  const unknownFrom = unknownSince === null ? null : x(unknownSince);
  return { width, end, x, from: time - spanMs, now: time, ticks, knownFrom, unknownFrom };
}

/**
 * Draws the past of an instance. The line is at half the height of its <svg>.
 * @param {Instance} instance
 * @param {Scale} scale
 * @param {string} ringState is empty for an instance that has ended
 * @param {number} left the part of its TTL that it has left
 */
export function lifeLine(instance, scale, ringState, left) {
  const knownFrom = Math.max(scale.knownFrom, instance.kept_since ? scale.x(Date.parse(instance.kept_since)) : 0);
  const periods = instance.periods.filter((period) => scale.x(endOf(period)) > 0);
  const earlier = (ringState ? periods : periods.slice(0, -1)).filter(({ cause }) => cause);
  return svg`
    <path class="line-grid" d=${scale.ticks.map((tick) => `M${scale.x(tick) + 0.5} 0v44`).join('')} />
    ${veil(0, knownFrom)}${veil(scale.unknownFrom ?? scale.width, scale.width)}
    <svg y="50%" overflow="visible">
      ${periodBars(periods, scale, knownFrom)}
      ${earlier.map((period) => endMark(period.cause, Math.min(scale.x(endOf(period)) + 2, scale.end - 4), 0, 3))}
      ${ringState ? ring(ringState, scale.width - RING_WIDTH / 2, 0, left) : lastEnd(instance, scale)}
    </svg>`;
}

/** @param {Period} period */
const endOf = ({ to }) => (to ? Date.parse(to) : Infinity);

/**
 * @param {number} x1
 * @param {number} x2
 */
function veil(x1, x2) {
  return x2 > x1 ? svg`<rect class="line-veil" x=${x1} width=${x2 - x1} height="100%" />` : nothing;
}

/**
 * @param {Period[]} periods
 * @param {Scale} scale
 * @param {number} knownFrom
 */
function periodBars(periods, scale, knownFrom) {
  const knownTo = scale.unknownFrom ?? scale.end;
  const bars = [];
  let reached = knownFrom;
  let gap = 0; // Two lives are kept apart, however soon the second began.
  for (const period of periods) {
    const { state, cause } = period;
    const from = Date.parse(period.from);
    const stop = Math.min(scale.x(endOf(period)), knownTo);
    const start = gap ? Math.max(scale.x(from), reached + gap) : Math.min(scale.x(from), stop - 1);
    if (bars.length) bars.push(bar('absent', Math.max(reached, knownFrom) + 3, start - 2, 0)); // Before its first life it was not missed.
    bars.push(bar(state, start, stop, 0));
    reached = stop;
    gap = cause ? 2 : 0;
  }
  return [...bars, bar('absent', reached + 3, knownTo - 2, 0)];
}

/**
 * Draws the mark and the time of a death. The time stands above the line until it has room after the mark.
 * @param {Instance} instance
 * @param {Scale} scale
 */
function lastEnd({ state, certificate }, scale) {
  if (state === 'left' || !certificate) return nothing;
  const endedAt = Date.parse(certificate.at);
  if (endedAt < scale.from) return earlierEnd(state, endedAt, scale);
  const x = scale.x(endedAt) + 6;
  const labelX = x + 7;
  if (labelX + TIME_LABEL_WIDTH > scale.width) {
    return svg`${endMark(state, x, 0)}<text class="end above" x=${x - 8} y="-5" text-anchor="end">${formatMinute(endedAt)}</text>`;
  }
  return svg`<rect class="line-label" x=${labelX - 2} y="-4" width=${TIME_LABEL_WIDTH + 4} height="8" />
    <text class="end" x=${labelX + TIME_LABEL_WIDTH / 2} y="4.5" text-anchor="middle">${formatMinute(endedAt)}</text>
    ${endMark(state, x, 0)}`;
}

/**
 * Draws a death that was before the line begins. A time of day alone would pass for one on the line.
 * @param {string} state
 * @param {number} endedAt
 * @param {Scale} scale
 */
function earlierEnd(state, endedAt, scale) {
  const hours = Math.floor((scale.now - endedAt) / HOUR_MS);
  const age = hours < 48 ? `${hours} h` : `${Math.floor(hours / 24)} days`;
  const label = hours ? `${age} ago` : `${Math.floor((scale.now - endedAt) / MINUTE_MS)} min ago`;
  return svg`<rect class="line-label" x="11" y="-4" width=${7 * label.length + 4} height="8" />
    <text class="end" x="15" y="4.5">${label}</text>${endMark(state, 6, 0)}`;
}
