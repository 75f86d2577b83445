// Counts of things by kind and state, in words.

import { currentTrouble } from './store.js';
import { countKind, kindHref, stateLook } from './things.js';
import { html, nothing } from './ui.js';
import { countWords } from './words.js';

/** @import { KindCount } from './thing.js' */

/** These states need no mention beside the total. */
const USUAL_STATES = ['up', 'ok', 'running', 'held', 'occupied', 'online'];

/** @param {KindCount} count */
export const isAlarming = ({ trouble, silenced }) => trouble > silenced;

/**
 * Returns ": 4 down, 1 stopped", or nothing. Bad states have their colour if the kind is in trouble.
 * @param {KindCount} kindCount
 */
function unusualStates(kindCount) {
  const { kind, states } = kindCount;
  const unusual = states.filter(({ state }) => !USUAL_STATES.includes(state) || (state === 'held' && kind !== 'lock'));

  return unusual.map(({ state, count }, index) => {
    const colour = isAlarming(kindCount) && stateLook({ kind, name: '', state, severity: 'warning' }).colour;
    return html`${index ? ',' : ':'} <span class=${colour || 'soft'}>${countWords({ [state]: count }, currentTrouble() !== null)}</span>`;
  });
}

/**
 * Returns the line that counts each kind, and links to its page.
 * @param {KindCount[]} kinds
 * @param {boolean} linked false for another namespace than the page's
 */
export function kindLine(kinds, linked = true) {
  /** @param {KindCount} count */
  const item = (count) => {
    const which = count.kind === 'instance' ? ` without a service${count.trouble ? ' or with an incident' : ''}` : '';
    const total = countKind(count.total, count.kind) + which;
    return html`<li data-kind=${count.kind}>${linked ? html`<a href=${kindHref(count.kind)}>${total}</a>` : total}${unusualStates(count)}</li>`;
  };
  return kinds.length ? html`<ul class="kinds" aria-label="Things by kind">${kinds.map(item)}</ul>` : nothing;
}
