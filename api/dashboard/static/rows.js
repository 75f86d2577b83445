// The lines of the overview in their columns, with the axis, the legend and the notice
// of an opened line. Styles are set as properties, since the CSP forbids style attributes.

import { now } from './api.js';
import { certificateFigure } from './certificate.js';
import { demoClientButtons } from './demo.js';
import { arcStep, bar, endMark, lifeLine, newScale, ring, zigzag } from './lines.js';
import { isLive } from './roster.js';
import { href } from './router.js';
import { partOfTTLLeft, shownState, store, unknownSince } from './store.js';
import { instanceSentence, stateWords } from './summary.js';
import { contentWidth, copyButton, guard, html, isPhone, nothing, repeat, svg } from './ui.js';
import { whyNote } from './why.js';
import { formatMinute } from './words.js';

/** @import { Group } from './groups.js' */
/** @import { Scale } from './lines.js' */
/** @import { Instance } from './roster.js' */

/**
 * @typedef {{columns: number, scale: Scale}} Layout
 *
 * @typedef {object} Selection
 * @property {string} openId the id whose notice is open
 * @property {string} focusId the line that had the focus last, which Tab returns to
 * @property {(instance: Instance) => void} toggle
 */

const GUTTER = 36;
const MIN_COLUMN_WIDTH = 394;
const MIN_ID_WIDTH = 92;
const ID_LETTER_WIDTH = 7.4;
const ID_TAIL_LETTERS = 6;

/**
 * Divides the page into columns. Long ids take room from the lines, up to a limit.
 * @param {Group[]} groups
 * @param {number} keptSince
 * @returns {Layout}
 */
export function newLayout(groups, keptSince) {
  const columns = Math.max(1, Math.floor((contentWidth() + GUTTER) / (MIN_COLUMN_WIDTH + GUTTER)));
  const columnWidth = (contentWidth() + GUTTER) / columns - GUTTER;
  const letters = Math.max(0, ...groups.flatMap(({ lines }) => lines.map(({ id }) => id.length)));
  const idWidth = Math.max(MIN_ID_WIDTH, Math.min(letters * ID_LETTER_WIDTH + 20, columnWidth * 0.45));
  const width = Math.max(64, Math.floor(columnWidth - idWidth));
  return { columns, scale: newScale({ width, time: now(), spanMs: store.spanMs, keptSince, unknownSince: unknownSince() }) };
}

/** @param {Layout} layout */
export function axis({ columns, scale }) {
  const labels = html`<svg width=${scale.width} height="20">
    ${scale.ticks.map((tick) => svg`<text x=${scale.x(tick)} y="14" text-anchor="middle">${formatMinute(tick)}</text>`)}
    <text x=${scale.width} y="14" text-anchor="end">now</text>
  </svg>`;
  return html`<div class="axis line-columns" aria-hidden="true" .style=${`--columns: ${columns}`}>
    ${Array.from({ length: columns }, (_, column) => html`<div><span>${column ? '' : 'UTC'}</span>${labels}</div>`)}
  </div>`;
}

/** @param {Layout} layout */
export function legend({ scale }) {
  /** @type {(name: string, shapes: unknown, width?: number) => unknown} */
  const entry = (name, shapes, width = 34) => html`<li><svg width=${width} height="16">${shapes}</svg>${name}</li>`;
  const line = bar('alive', 0, 18, 8);
  const veiled = scale.unknownFrom !== null || scale.knownFrom > 0;
  return html`<ul class="legend" aria-hidden="true">
    ${entry('alive', [line, ring('alive', 26, 8)])}
    ${entry('silent, TTL running out', [line, ring('silent', 26, 8, 0.35)])}
    ${['draining', 'held'].map((state) => entry(state, [bar(state, 0, 18, 8), ring(state, 26, 8)]))}
    ${entry('fell silent', [line, endMark('expired', 24, 8)])}
    ${entry('left', [line, bar('absent', 22, 34, 8)])}
    ${entry('comes and goes', zigzag, 14)}
    ${veiled ? entry('not known', svg`<rect class="line-veil" y="1" width="14" height="14" />${ring('unknown', 25, 8)}`) : nothing}
  </ul>`;
}

/**
 * Places lines down the columns. A notice takes a whole row of the grid, below its line.
 * @param {Instance[]} lines
 * @param {Layout} layout
 * @param {Selection} selection
 */
export function lineGrid(lines, { columns, scale }, selection) {
  if (!lines.length) return nothing;
  const rows = Math.ceil(lines.length / columns);
  const tabStop = lines.find(({ id }) => id === selection.focusId) ?? lines[0];
  /** @type {(instance: Instance, index: number) => unknown} */
  const placeLine = (instance, index) => {
    const row = 2 * (index % rows) + 1; // Even rows are empty unless they have the notice.
    const area = `grid-area: ${row} / ${Math.floor(index / rows) + 1}`;
    const open = instance.id === selection.openId;
    return html`<button type="button" class="row" .style=${area} data-id=${instance.id} data-state=${shownState(instance)}
        aria-expanded=${open} tabindex=${instance === tabStop ? 0 : -1}
        @click=${() => selection.toggle(instance)} @focus=${() => (selection.focusId = instance.id)}>${lineContent(instance, scale)}</button>
      ${open ? notice(instance, row + 1) : nothing}`;
  };
  return html`<div class="line-columns" .style=${`--columns: ${columns}`} @keydown=${moveFocus}>${repeat(lines, ({ id }) => id, placeLine)}</div>`;
}

/**
 * @param {Instance} instance
 * @param {Scale} scale
 */
function lineContent(instance, scale) {
  const ringState = isLive(instance) ? shownState(instance) : '';
  const left = partOfTTLLeft(instance) ?? 1;
  const flapping = store.flapping.has(instance.id);
  return guard([instance, instance.version, scale.key, ringState, arcStep(left), flapping], () => html`
    <span class="visually-hidden">${instance.id}, ${stateWords(instance)}</span>
    <span class="row-id" title=${instance.id} aria-hidden="true">${idLabel(instance.id)}</span>
    ${flapping ? html`<svg width="14" height="16" aria-hidden="true">${zigzag}</svg>` : nothing}
    <svg class="row-line" width=${scale.width} aria-hidden="true">${lifeLine(instance, scale, ringState, left)}</svg>`);
}

/**
 * An id that is too long loses its middle, since the ids of a service differ at their ends.
 * @param {string} id
 */
function idLabel(id) {
  if (id.length <= 2 * ID_TAIL_LETTERS) return html`<span>${id}</span>`;
  return html`<span>${id.slice(0, -ID_TAIL_LETTERS)}</span>${id.slice(-ID_TAIL_LETTERS)}`;
}

/**
 * @param {Instance} instance
 * @param {number} row
 */
function notice(instance, row) {
  const { id, certificate } = instance;
  const sentence = instanceSentence(instance);
  return html`<div class="notice opened" role="group" aria-label="About ${id}" .style=${`grid-row: ${row}`}>
    <p class="sentence">${sentence}</p>
    ${certificate && !isLive(instance) ? certificateFigure(certificate) : nothing}
    <div class="actions">
      ${copyButton(sentence, 'Copy sentence', '')}
      <a class="button" href=${href('lease', id)}>${isPhone() ? 'History' : `History of ${id}`}</a>
      ${store.node?.demo ? demoClientButtons(id) : nothing}
    </div>
    ${certificate && !isLive(instance) ? whyNote(certificate) : nothing}
  </div>`;
}

/** @type {Record<string, [number, number]>} */
export const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

/** @param {KeyboardEvent} event */
function moveFocus(event) {
  const { target, key } = event;
  if (!ARROWS[key] || event.altKey || event.metaKey || !(target instanceof HTMLElement) || !target.matches('.row')) return;
  event.preventDefault();
  focusNeighbour(target, ARROWS[key]);
}

/**
 * Moves the focus to the nearest line or field of rings in a direction, in any service.
 * @param {HTMLElement} element
 * @param {[number, number]} direction
 */
export function focusNeighbour(element, [dx, dy]) {
  const from = element.getBoundingClientRect();
  let nearest = { element, distance: Infinity };
  for (const other of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('.service .row, .service canvas'))) {
    const to = other.getBoundingClientRect();
    const inLine = dx ? Math.abs(to.top - from.top) < from.height / 2 : to.left < from.right && to.right > from.left;
    const distance = dx * (to.left - from.left) + dy * (to.top - from.top);
    if (inLine && distance > 0 && distance < nearest.distance) nearest = { element: other, distance };
  }
  nearest.element.focus();
}
