// How far back a view looks. The address has it as the parameter "span".

import { now } from './api.js';
import { withParams } from './router.js';
import { store } from './store.js';
import { html, nothing } from './ui.js';
import { HOUR_MS, MINUTE_MS, startOfDay } from './words.js';

/** @import { Route } from './router.js' */

/** A span without a length begins at midnight. */
const SPANS = [
  { key: '5m', name: '5 minutes', words: 'within 5 minutes', ms: 5 * MINUTE_MS },
  { key: '1h', name: '1 hour', words: 'within the hour', ms: HOUR_MS },
  { key: '6h', name: '6 hours', words: 'within 6 hours', ms: 6 * HOUR_MS },
  { key: '24h', name: '24 hours', words: 'within 24 hours', ms: 24 * HOUR_MS },
  { key: 'today', name: 'Today', words: 'today', ms: 0 },
];

const DEFAULT_SPAN = SPANS[3];
/** The demo has no past, and what happens in it takes seconds. */
const DEMO_SPAN = SPANS[0];

/** @param {Route} route */
const spanOf = (route) => SPANS.find(({ key }) => key === route.params.get('span')) ?? (store.node?.demo ? DEMO_SPAN : DEFAULT_SPAN);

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
 * Returns the route with the shortest span that reaches back to a time, unless the address names a span.
 * @param {Route} route
 * @param {number} time
 */
export function fitSpan(route, time) {
  const span = SPANS.find(({ ms }) => now() - time < ms);
  return span && !route.params.has('span') ? { ...route, params: new URLSearchParams([...route.params, ['span', span.key]]) } : route;
}

/**
 * Returns when the known past of some services begins. A past that is no longer kept may be of any length.
 * @param {import('./health.js').ServiceHealth[]} services
 * @param {import('./browse.js').Window} window
 */
export function knownSince(services, window) {
  if (window.kept_since) return 0;
  return Date.parse(window.until) - Math.max(...services.map((health) => health.observed_ms + (health.excused_ms ?? 0) + (health.silenced_ms ?? 0)));
}

/**
 * Returns the links that choose the span.
 * @param {Route} route
 * @param {{key: string, name: string}[]} more spans that only this view has
 */
export function spanPicker(route, ...more) {
  const current = more.find(({ key }) => key === route.params.get('span')) ?? spanOf(route);
  return html`<div class="spans" role="group" aria-label="Time shown">
    ${[...SPANS, ...more].map((span) => html`
      <a href=${withParams({ span: span.key, page: '' })} aria-current=${span === current ? 'true' : nothing}>${span.name}</a>`)}
  </div>`;
}
