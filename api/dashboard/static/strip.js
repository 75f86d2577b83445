// A service as one line through time. The line is as thick as the share of its instances
// that was alive, and red where instances were missing.

import { bar, endMark, ring } from './lines.js';
import { axisLabels, windowScale } from './rows.js';
import { currentTrouble } from './store.js';
import { html, nothing, svg } from './ui.js';

/** @import { Outage, Window } from './browse.js' */
/** @typedef {Pick<import('./health.js').ServiceHealth, 'status' | 'counts' | 'deaths' | 'series'>} Health */
/** @typedef {{from: number, to: number, alive: number, lost: number}} Piece from and to count intervals of the series */

const THICKNESS = 6;
/** A loss is drawn thicker than the line, so that one of sixty intervals catches the eye. */
const LOSS_THICKNESS = 12;
const MIN_THICKNESS = 2;
const MIN_LOSS_WIDTH = 2;

/**
 * Returns the times that go with a strip.
 * @param {Window} window
 * @param {number} width
 */
export const stripAxis = (window, width) => html`<div aria-hidden="true">${axisLabels(windowScale(window, width))}</div>`;

/**
 * Draws the series of a service. It is decoration: words beside it have to say the same.
 * @param {Health} health
 * @param {Window} window
 * @param {number} width including the ring
 * @param {Outage[]} outages the newest first. They place a loss more exactly than the series can.
 */
export function serviceStrip(health, window, width, outages = []) {
  const { end, x, ticks, knownFrom: keptFrom, unknownFrom } = windowScale(window, width);
  const since = Date.parse(window.since);
  const length = Date.parse(window.until) - since;
  const knownTo = unknownFrom ?? end;
  const series = health.series ?? [health.counts.alive];
  const most = Math.max(1, ...series);
  /** @param {number} index */
  const startOf = (index) => Math.min(knownTo, x(since + (index * length) / series.length));
  /** @param {string | undefined} time */
  const indexOf = (time) => (time ? ((Date.parse(time) - since) * series.length) / length : Infinity);
  const spans = outages.map(({ from, to }) => ({ from: indexOf(from), to: indexOf(to) })).reverse();
  const wanted = expected(series, health);
  const pieces = series.flatMap((alive, index) => cut({ from: index, to: index + 1, alive, lost: alive < 0 ? 0 : wanted[index] - alive }, spans));
  // Losses are drawn last, because a short one is widened over its neighbour.
  const shapes = runs(pieces).filter(({ from, alive }) => from || alive >= 0).sort((a, b) => Math.sign(a.lost) - Math.sign(b.lost)).map(({ from, to, alive, lost }) => {
    const [x1, x2] = [alive < 0 ? Math.max(keptFrom, startOf(from)) : startOf(from), startOf(to)];
    if (lost) return loss(Math.min(x1, x2 - MIN_LOSS_WIDTH), x2, lost / (alive + lost));
    return alive > 0 ? bar('alive', x1, x2, 0, Math.max(MIN_THICKNESS, (THICKNESS * alive) / most)) : bar('absent', x1 + 2, x2 - 2, 0);
  });
  return html`<svg class="strip" width=${width} height="26" aria-hidden="true">
    <path class="line-grid" d=${ticks.map((tick) => `M${x(tick) + 0.5} 0v44`).join('')} />
    ${keptFrom ? svg`<rect class="line-veil" width=${keptFrom} height="100%" />` : nothing}
    ${unknownFrom === null ? nothing : svg`<rect class="line-veil" x=${knownTo} width=${width - knownTo} height="100%" />`}
    <svg y="50%" overflow="visible">${shapes}${presentShape(health, (end + 1 + width) / 2)}</svg>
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
 * Narrows the loss of an interval to the outages in it. An interval has only its lowest count, however briefly that lasted.
 * @param {Piece} interval
 * @param {{from: number, to: number}[]} outages the oldest first
 * @returns {Piece[]}
 */
function cut(interval, outages) {
  const { from, to, alive, lost } = interval;
  const inside = outages.filter((outage) => outage.from < to && outage.to > from);
  if (!lost || !inside.length) return [interval];
  const edges = [from, ...inside.flatMap((outage) => [Math.max(from, outage.from), Math.min(to, outage.to)]), to];
  return edges.slice(1)
    .map((edge, index) => ({ from: edges[index], to: edge, ...(index % 2 ? { alive, lost } : { alive: alive + lost, lost: 0 }) }))
    .filter((piece) => piece.lost || piece.to > piece.from);
}

/**
 * Joins neighbouring pieces that look the same.
 * @param {Piece[]} pieces
 */
function runs(pieces) {
  /** @type {Piece[]} */
  const all = [];
  for (const piece of pieces) {
    const last = all.at(-1);
    if (last?.alive === piece.alive && last.lost === piece.lost) last.to = piece.to;
    else all.push(piece);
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
  if (counts.critical) return ring('critical', x, 0);
  if (status === 'down') return endMark('expired', x, 0);
  return living ? ring('draining', x, 0) : nothing;
}
