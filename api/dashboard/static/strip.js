// A service as one line through time. The line is as thick as the share of its instances
// that was alive, and red where instances were missing.

import { now } from './api.js';
import { bar, endMark, ring, timeTicks } from './lines.js';
import { currentTrouble, unknownSince } from './store.js';
import { html, nothing, svg } from './ui.js';
import { formatMinute } from './words.js';

/** @typedef {{since: string, until: string, kept_since?: string}} Window */
/** @typedef {Pick<import('./health.js').ServiceHealth, 'status' | 'counts' | 'deaths' | 'series'>} Health */

const RING_WIDTH = 16;
const THICKNESS = 6;
/** A loss is drawn thicker than the line, so that one of sixty intervals catches the eye. */
const LOSS_THICKNESS = 12;
const MIN_THICKNESS = 2;

/**
 * Places the times of a window on a strip. While the page is stale, the window slides into the past.
 * @param {Window} window
 * @param {number} width
 */
function stripScale(window, width) {
  const [since, until] = [Date.parse(window.since), Date.parse(window.until)];
  const length = Math.max(1, until - since);
  const last = currentTrouble() ? Math.max(until, now()) : until;
  const end = width - RING_WIDTH;
  /** @param {number} time */
  const x = (time) => Math.max(0, Math.min(end, Math.round(end - ((last - time) * end) / length)));
  const ticks = timeTicks(last - length, last, Math.min(5, end / 44)).filter((tick) => x(tick) > 12 && x(tick) < end - 32);
  return { since, length, end, x, ticks };
}

/**
 * Returns the labels of the times above strips.
 * @param {Window} window
 * @param {number} width
 */
export function stripAxis(window, width) {
  const { x, ticks } = stripScale(window, width);
  return html`<svg width=${width} height="20" aria-hidden="true">
    ${ticks.map((tick) => svg`<text x=${x(tick)} y="14" text-anchor="middle">${formatMinute(tick)}</text>`)}
    <text x=${width} y="14" text-anchor="end">now</text>
  </svg>`;
}

/**
 * Draws the series of a service. It is decoration: words beside it have to say the same.
 * @param {Health} health
 * @param {Window} window
 * @param {number} width including the ring
 */
export function serviceStrip(health, window, width) {
  const { since, length, end, x, ticks } = stripScale(window, width);
  const keptFrom = window.kept_since ? x(Date.parse(window.kept_since)) : 0;
  const staleSince = unknownSince();
  const knownTo = staleSince === null ? end : x(staleSince);
  const series = health.series ?? [health.counts.alive];
  const most = Math.max(1, ...series);
  /** @param {number} index */
  const startOf = (index) => Math.min(knownTo, x(since + (index * length) / series.length));
  const shapes = runs(series, expected(series, health)).map(({ from, to, alive, lost }) => {
    const [x1, x2] = [alive < 0 ? Math.max(keptFrom, startOf(from)) : startOf(from), startOf(to)];
    if (lost) return loss(x1, x2, lost / (alive + lost));
    return alive > 0 ? bar('alive', x1, x2, 0, Math.max(MIN_THICKNESS, (THICKNESS * alive) / most)) : bar('absent', x1 + 2, x2 - 2, 0);
  });
  return html`<svg class="strip" width=${width} height="26" aria-hidden="true">
    <path class="line-grid" d=${ticks.map((tick) => `M${x(tick) + 0.5} 0v44`).join('')} />
    ${keptFrom ? svg`<rect class="line-veil" width=${keptFrom} height="100%" />` : nothing}
    ${staleSince === null ? nothing : svg`<rect class="line-veil" x=${knownTo} width=${width - knownTo} height="100%" />`}
    <svg y="50%" overflow="visible">${shapes}${presentShape(health, width - RING_WIDTH / 2 + 0.5)}</svg>
  </svg>`;
}

/**
 * Returns how many instances each interval should have had: as many as there were both before
 * and after it. So neither growth nor a planned reduction reads as a loss.
 * @param {number[]} series
 * @param {Health} health
 */
function expected(series, { status, counts, deaths }) {
  if (status === 'ok' || (status === 'stopped' && !deaths)) return series;
  const wanted = counts.alive + counts.missing + counts.critical + counts.held;
  const absent = wanted > counts.alive;
  return series.map((_, index) => {
    const before = Math.max(...series.slice(0, index + 1));
    const after = Math.max(wanted, ...series.slice(index));
    const lastsUntilNow = absent && series.slice(index).every((alive) => alive <= counts.alive);
    return lastsUntilNow && before <= 0 ? wanted : Math.min(before, after);
  });
}

/**
 * Joins neighbouring intervals that look the same.
 * @param {number[]} series
 * @param {number[]} wanted
 */
function runs(series, wanted) {
  /** @type {{from: number, to: number, alive: number, lost: number}[]} */
  const all = [];
  for (const [index, alive] of series.entries()) {
    const lost = alive < 0 ? 0 : wanted[index] - alive;
    const last = all.at(-1);
    if (last?.alive === alive && last.lost === lost) last.to++;
    else all.push({ from: index, to: index + 1, alive, lost });
  }
  return all;
}

/**
 * @param {number} x1
 * @param {number} x2
 * @param {number} share of the instances that was missing
 */
function loss(x1, x2, share) {
  const height = Math.max(MIN_THICKNESS + 1, Math.round(LOSS_THICKNESS * share));
  return svg`${share < 1 ? bar('alive', x1, x2, 0) : nothing}
    <rect class="strip-loss" x=${x1} width=${Math.max(0, x2 - x1)} y=${-LOSS_THICKNESS / 2} height=${height} />`;
}

/**
 * @param {Health} health
 * @param {number} x
 */
function presentShape({ status, counts }, x) {
  const living = counts.alive + counts.draining + counts.critical + counts.held;
  if (living && currentTrouble()) return ring('unknown', x, 0);
  if (counts.alive) return ring('alive', x, 0);
  if (counts.held) return ring('held', x, 0);
  if (status === 'down') return endMark('expired', x, 0);
  return living ? ring('draining', x, 0) : nothing;
}
