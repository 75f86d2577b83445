// Instances as lines in columns, with the axis and the legend. Styles are set as
// properties, since the CSP forbids style attributes.

import { now } from './api.js';
import { bar, endMark, lifeLine, newScale, ring, zigzag } from './lines.js';
import { shortenNames } from './names.js';
import { notice, stateWords } from './notice.js';
import { selection, toggleRow } from './selection.js';
import { currentTrouble, partOfTTLLeft, shownState, unknownSince } from './store.js';
import { contentWidth, html, isPhone, nothing, redrawWithin, reducedMotion, repeat, svg } from './ui.js';
import { MINUTE_MS, formatMinute, isDead, isLive, stateName, zoneName } from './words.js';

/** @import { Scale } from './lines.js' */
/** @import { Instance, Window } from './browse.js' */
/** @typedef {{columns: number, idWidth: number, scale: Scale}} Layout */

const GUTTER = 36;
const MIN_COLUMN_WIDTH = 394;
const ID_PART = 0.42;
/** In the one column of a small setup. It fits the name of a Kubernetes pod. */
const MAX_ID_WIDTH = 260;
/** What an id leaves free in its cell, for the zigzag and a gap. */
const ID_MARGIN = 22;
const ARC_REDRAW_MS = 150;
const MAX_CACHED_LISTS = 64;

const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement('canvas').getContext('2d'));
/** @type {Map<string, Map<string, string>>} */
const fitted = new Map();

/**
 * Shortens ids until each fits into a width, so that the browser cuts off nothing that differs. On a phone
 * too little would be left, so there they stay whole, and wrap.
 * @param {string[]} ids
 * @param {number} width in pixels
 */
export function fitIds(ids, width) {
  if (isPhone()) return new Map(ids.map((id) => [id, id]));

  const key = [width, document.fonts.status, ids].join();
  let labels = fitted.get(key);
  if (labels) return labels;
  ruler.font = `14px ${getComputedStyle(document.body).fontFamily}`;
  for (let length = Math.floor(width / 6); ; ) {
    labels = shortenNames(ids, length);
    const widest = Math.max(...[...labels.values()].map((label) => ruler.measureText(label).width));
    if (widest <= width || length <= 8) break;
    length = Math.max(8, Math.min(length - 1, Math.ceil((length * width) / widest)));
  }
  if (fitted.size >= MAX_CACHED_LISTS) fitted.clear();
  fitted.set(key, labels);
  return labels;
}

/**
 * Returns the scale of a line that shows a window.
 * @param {Window} window
 * @param {number} width
 */
export function windowScale({ since, until, kept_since: keptSince }, width) {
  const unknown = unknownSince();
  const time = unknown === null ? Date.parse(until) : now();
  const spanMs = Math.max(1, Math.round((time - Date.parse(since)) / MINUTE_MS)) * MINUTE_MS;
  return newScale({ width, time, spanMs, keptSince: keptSince ? Date.parse(keptSince) : 0, unknownSince: unknown });
}

/**
 * Returns as many columns as fit the page.
 * @param {Window} window
 * @returns {Layout}
 */
export function columnLayout(window) {
  const columns = Math.max(1, Math.floor((contentWidth() + GUTTER) / (MIN_COLUMN_WIDTH + GUTTER)));
  const columnWidth = (contentWidth() + GUTTER) / columns - GUTTER;
  const idWidth = Math.ceil(columnWidth * ID_PART);
  return { columns, idWidth, scale: windowScale(window, Math.max(64, Math.floor(columnWidth - idWidth))) };
}

/**
 * Returns one column of the page's whole width.
 * @param {Window} window
 * @returns {Layout}
 */
export function wideLayout(window) {
  const idWidth = Math.min(MAX_ID_WIDTH, Math.ceil(contentWidth() * ID_PART));
  return { columns: 1, idWidth, scale: windowScale(window, contentWidth() - idWidth) };
}

/** @param {Scale} scale */
export function axisLabels(scale) {
  return html`<svg width=${scale.width} height="20">
    ${scale.ticks.map((tick) => svg`<text x=${scale.x(tick)} y="14" text-anchor="middle">${formatMinute(tick)}</text>`)}
    <text x=${scale.width} y="14" text-anchor="end">now</text>
  </svg>`;
}

/**
 * Returns the times above the columns of instanceLines.
 * @param {Layout} layout
 */
export function axis({ columns, scale }) {
  return html`<div class="axis line-columns" aria-hidden="true" .style=${`--columns: ${columns}`}>
    ${Array.from({ length: columns }, (_, column) => html`<div><span>${column ? '' : zoneName()}</span>${axisLabels(scale)}</div>`)}
  </div>`;
}

/** Has all symbols. overview.css hides those that no line of the page has. */
export function legend() {
  /** @type {(name: string, shape: unknown) => unknown} */
  const entry = (name, shape) => html`<li><svg width="16" height="16">${shape}</svg>${name}</li>`;
  return html`<ul class="legend" aria-hidden="true">
    ${entry('up', ring('alive', 8, 8))}${entry('TTL running out', ring('silent', 8, 8, 0.35))}
    ${['draining', 'critical', 'held'].map((state) => entry(stateName(state), ring(state, 8, 8)))}
    ${['expired', 'failed', 'evicted'].map((cause) => entry(stateName(cause), endMark(cause, 8, 8)))}
    ${entry('no lease', bar('absent', 1, 16, 8))}${entry('comes and goes', zigzag)}
    ${entry('not known', svg`<rect class="line-veil" x="1" y="1" width="14" height="14" />`)}
  </ul>`;
}

/**
 * Places lines down the columns. A notice takes a whole row of the grid, below its line.
 * @param {Instance[]} instances
 * @param {Layout} layout
 */
export function instanceLines(instances, { columns, idWidth, scale }) {
  if (!instances.length) return nothing;
  const rows = Math.ceil(instances.length / columns);
  const list = newList(instances, idWidth, scale);
  /** @type {(instance: Instance, index: number) => unknown} */
  const place = (instance, index) => {
    const row = 2 * (index % rows) + 1; // Even rows are empty unless they have the notice.
    return html`${instanceRow(instance, list, { style: `grid-area: ${row} / ${Math.floor(index / rows) + 1}` })}
      ${instance.id === selection.openId ? notice(instance, `grid-row: ${row + 1}`) : nothing}`;
  };
  return html`<div class="line-columns" .style=${`--columns: ${columns}`}>${repeat(instances, ({ id }) => id, place)}</div>`;
}

/**
 * Returns what the rows of one list share. Tab stops at one of them, and the arrows reach the others.
 * @param {Instance[]} instances
 * @param {number} idWidth
 * @param {Scale} scale
 * @param {string} prefix of the keys, for a list that may repeat an id of another list
 */
export function newList(instances, idWidth, scale, prefix = '') {
  const ids = instances.map(({ id }) => id);
  const tabStop = ids.find((id) => prefix + id === selection.focusId) ?? ids[0];
  return { scale, labels: fitIds(ids, idWidth - ID_MARGIN), tabStop, prefix };
}

/**
 * Returns the line of an instance, as the button that opens its notice.
 * @param {Instance} instance
 * @param {ReturnType<typeof newList>} list
 * @param {{style?: string, cells?: unknown}} extras cells follow the line
 */
export function instanceRow(instance, { scale, labels, tabStop, prefix }, { style = '', cells = nothing }) {
  const { id } = instance;
  const key = prefix + id;
  const state = shownState(instance);
  if (state === 'silent' && !currentTrouble() && !reducedMotion()) redrawWithin(ARC_REDRAW_MS);
  const line = lifeLine(instance, scale, isLive(instance) ? state : '', partOfTTLLeft(instance) ?? 1);
  return html`<button type="button" class="row" .style=${style} data-id=${id} data-key=${key} data-state=${state} ?data-dead=${isDead(instance)}
      .instance=${instance} .key=${key} aria-expanded=${key === selection.openId} tabindex=${id === tabStop ? 0 : -1}
      @click=${() => toggleRow({ instance, key })} @focus=${() => (selection.focusId = key)}>
    <span class="visually-hidden">${id}, ${stateWords(instance)}</span>
    <span class="row-id" title=${id} aria-hidden="true"><span>${labels.get(id)}</span>
      ${instance.flapping ? html`<svg width="14" height="16">${zigzag}</svg>` : nothing}</span>
    <svg class="row-line" width=${scale.width} aria-hidden="true">${line}</svg>${cells}
  </button>`;
}
