// A service as one line through time. The line is as thick as the share of its instances
// that was alive, and red where instances were missing.

import { bar, endMark, ring } from './lines.js';
import { axisLabels, windowScale } from './rows.js';
import { currentTrouble } from './store.js';
import { html, nothing, svg } from './ui.js';

/** @import { Outage, Window } from './browse.js' */
/** @typedef {Pick<import('./health.js').ServiceHealth, 'status' | 'counts' | 'deaths' | 'series'>} Health */
/** @import { OutageSpan } from './thing.js' */
/** @typedef {{from: number, to: number}} Span from and to count intervals of the series */
/** @typedef {{alive: number, lost: number}} Level */
/** @typedef {Span & Level} Piece */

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
 * @param {OutageSpan[]} [unwatched] only for a watched service: the times in which nobody watched it
 */
export function serviceStrip(health, window, width, outages = [], unwatched = undefined) {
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
  /** @param {OutageSpan[]} times */
  const spansOf = (times) => times.map(({ from, to }) => ({ from: indexOf(from), to: indexOf(to) })).sort((a, b) => a.from - b.from);
  const spans = spansOf(outages);
  const gaps = unwatched && spansOf(unwatched);
  const wanted = expected(series, health);
  const pieces = series.flatMap((alive, index) => {
    const interval = { from: index, to: index + 1, alive, lost: alive < 0 ? 0 : wanted[index] - alive };
    return gaps && alive === 0 ? cutWatched(interval, spans, gaps) : cut(interval, spans);
  });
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
 * @param {Span[]} outages the oldest first
 * @returns {Piece[]}
 */
function cut(interval, outages) {
  const { alive, lost } = interval;
  if (!overlapping(interval, outages).length || (alive && !lost)) return [interval];

  // An outage is a loss even if no instance was alive before it.
  return split(interval, outages, { alive, lost: Math.max(1, lost) }, { alive: alive + lost, lost: 0 });
}

/**
 * Divides an interval in which, at some time, no watcher saw a service pass. It was down, unwatched, or else available.
 * @param {Piece} interval
 * @param {Span[]} outages the oldest first
 * @param {Span[]} gaps likewise
 * @returns {Piece[]}
 */
function cutWatched(interval, outages, gaps) {
  if (interval.lost && !overlapping(interval, [...outages, ...gaps]).length) return [interval]; // a failure within its grace period

  const watchers = Math.max(1, interval.lost);
  const available = { alive: watchers, lost: 0 };
  return split(interval, outages, { alive: 0, lost: watchers }, available)
    .flatMap((piece) => (piece.lost ? [piece] : split(piece, gaps, { alive: 0, lost: 0 }, available)));
}

/** @type {(whole: Span, spans: Span[]) => Span[]} */
const overlapping = (whole, spans) => spans.filter(({ from, to }) => from < whole.to && to > whole.from);

/**
 * Splits a span at the edges of others.
 * @param {Span} whole
 * @param {Span[]} spans the oldest first
 * @param {Level} inside of the pieces in those spans
 * @param {Level} outside of the other pieces
 * @returns {Piece[]}
 */
function split(whole, spans, inside, outside) {
  const { from, to } = whole;
  const edges = [from, ...overlapping(whole, spans).flatMap((span) => [Math.max(from, span.from), Math.min(to, span.to)]), to];
  return edges.slice(1)
    .map((edge, index) => ({ from: edges[index], to: edge, ...(index % 2 ? inside : outside) }))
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
