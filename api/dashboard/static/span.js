// How far back a view looks. The address has it as the parameter "span".

import { now } from './api.js';
import { withParams } from './router.js';
import { html, nothing } from './ui.js';
import { HOUR_MS, MINUTE_MS, startOfDay } from './words.js';

/** @import { Route } from './router.js' */

const DEFAULT_SPAN = '24h';

/** A span without a length begins at midnight. */
const SPANS = [
  { key: '5m', name: '5 minutes', words: 'within 5 minutes', ms: 5 * MINUTE_MS },
  { key: '1h', name: '1 hour', words: 'within the hour', ms: HOUR_MS },
  { key: '6h', name: '6 hours', words: 'within 6 hours', ms: 6 * HOUR_MS },
  { key: '24h', name: '24 hours', words: 'within 24 hours', ms: 24 * HOUR_MS },
  { key: 'today', name: 'Today', words: 'today', ms: 0 },
];

/** @param {string | null} key */
const findSpan = (key) => SPANS.find((span) => span.key === key);

/** @param {Route} route */
const spanOf = (route) => findSpan(route.params.get('span')) ?? findSpan(DEFAULT_SPAN) ?? SPANS[0];

/**
 * Returns the time at which the span begins. It moves with the clock, so ask for each request.
 * @param {Route} route
 */
export function spanStart(route) {
  const { ms } = spanOf(route);
  return ms ? now() - ms : startOfDay(now());
}

/**
 * Returns "within the hour" or "today".
 * @param {Route} route
 */
export const spanWords = (route) => spanOf(route).words;

/**
 * Returns the links that choose the span.
 * @param {Route} route
 */
export function spanPicker(route) {
  const current = spanOf(route);
  return html`<div class="spans" role="group" aria-label="Time shown">
    ${SPANS.map((span) => html`
      <a href=${withParams({ span: span.key, page: '' })} aria-current=${span === current ? 'true' : nothing}>${span.name}</a>`)}
  </div>`;
}
