// Counts of things by kind and state, in words.

import { currentTrouble } from './store.js';
import { countKind, kindHref } from './things.js';
import { html, nothing } from './ui.js';
import { countWords } from './words.js';

/** @import { KindCount } from './thing.js' */

/** These states need no mention beside the total. */
const USUAL_STATES = ['up', 'ok', 'running', 'held', 'occupied', 'online'];

/**
 * Returns "4 down, 1 stopped", or ''.
 * @param {KindCount} count
 */
function unusualStates({ kind, states }) {
  const unusual = states.filter(({ state }) => !USUAL_STATES.includes(state) || (state === 'held' && kind !== 'lock'));
  return countWords(Object.fromEntries(unusual.map(({ state, count }) => [state, count])), currentTrouble() !== null);
}

/** @param {KindCount} count */
export const isAlarming = ({ trouble, silenced }) => trouble > silenced;

/**
 * Returns the line that counts each kind, and links to its page.
 * @param {KindCount[]} kinds
 * @param {string} [ns] of another namespace than the page's
 */
export function kindLine(kinds, ns) {
  /** @param {KindCount} count */
  const item = (count) => {
    const [total, states] = [countKind(count.total, count.kind), unusualStates(count)];
    return html`<li data-kind=${count.kind}>${ns ? total : html`<a href=${kindHref(count.kind)}>${total}</a>`}${
      states ? html`: <span class=${isAlarming(count) ? 'end' : 'soft'}>${states}</span>` : nothing}</li>`;
  };
  return kinds.length ? html`<ul class="kinds" aria-label="Things by kind">${kinds.map(item)}</ul>` : nothing;
}
