// Which line is open, and the keys that move between the lines of a page, in whichever list they are.

import { instanceSentence } from './notice.js';
import { announce, copyText, html, isShortcut, redrawAndFocus } from './ui.js';

/** @import { Instance } from './browse.js' */
/** @typedef {HTMLElement & {instance: Instance, key: string}} Row */

/** @type {Record<string, [number, number]>} */
const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

export const selection = {
  /** The id whose notice is open. Under a parent it has a prefix, since a child may have a second line. */
  openId: '',
  /** The line that had the focus last, which Tab returns to. */
  focusId: '',
};

/** @param {string} key */
const rowSelector = (key) => `.row[data-key="${CSS.escape(key)}"]`;

/** @param {string} selector */
const findRows = (selector) => [.../** @type {NodeListOf<Row>} */ (document.querySelectorAll(selector))];

/** @param {{instance: Instance, key: string}} row */
export function toggleRow({ instance, key }) {
  const opens = key !== selection.openId;
  selection.openId = opens ? key : '';
  selection.focusId = key;
  redrawAndFocus(rowSelector(key));
  if (!opens) return;
  document.querySelector('.notice')?.scrollIntoView({ block: 'nearest' });
  announce(instanceSentence(instance));
}

export function keyHelp() {
  return html`<p class="note key-help">
    <kbd>/</kbd> finds, arrows move, <kbd>Enter</kbd> opens, <kbd>Esc</kbd> closes,
    <kbd>n</kbd> and <kbd>p</kbd> go from death to death, <kbd>c</kbd> copies the sentence.
  </p>`;
}

/** @param {1 | -1} step */
function openDeath(step) {
  const deaths = findRows('.row[data-dead]');
  const current = deaths.findIndex(({ key }) => key === selection.openId);
  const next = deaths.at(current < 0 ? Math.min(step, 0) : (current + step) % deaths.length);
  if (!next) announce('No instance on this page is dead.');
  else if (next !== deaths[current]) toggleRow(next);
}

/**
 * Moves the focus to the nearest line in a direction.
 * @param {Element} row
 * @param {[number, number]} direction
 */
function focusNeighbour(row, [dx, dy]) {
  const from = row.getBoundingClientRect();
  let nearest = { row: /** @type {Row | null} */ (null), distance: Infinity };
  for (const other of findRows('.row')) {
    const to = other.getBoundingClientRect();
    const inLine = dx ? Math.abs(to.top - from.top) < from.height / 2 : to.left < from.right && to.right > from.left;
    const distance = dx * (to.left - from.left) + dy * (to.top - from.top);
    if (inLine && distance > 0 && distance < nearest.distance) nearest = { row: other, distance };
  }
  nearest.row?.focus();
}

addEventListener('keydown', (event) => {
  const { key, target } = event;
  if (!isShortcut(event) || !document.querySelector('.row')) return;
  const [selected] = findRows(rowSelector(selection.openId || selection.focusId));
  if (key === 'n' || key === 'p') openDeath(key === 'n' ? 1 : -1);
  else if (key === 'c' && selected) copyText(instanceSentence(selected.instance, true));
  else if (key === 'Escape' && selected && selection.openId) toggleRow(selected);
  else if (ARROWS[key] && target instanceof Element && target.matches('.row')) {
    event.preventDefault();
    focusNeighbour(target, ARROWS[key]);
  }
});

addEventListener('hashchange', () => (selection.openId = selection.focusId = ''));
