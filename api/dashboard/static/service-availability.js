// How available a service was within the chosen span, and its outages.

import { now } from './api.js';
import { href } from './router.js';
import { spanPicker, spanWords } from './span.js';
import { unknownSince } from './store.js';
import { serviceStrip, stripAxis } from './strip.js';
import { contentWidth, html, nothing } from './ui.js';
import { MINUTE_MS, formatCount, formatDuration, formatMoment, formatNumber, zoneName } from './words.js';

/** @import { Availability, Outage } from './browse.js' */
/** @import { Route } from './router.js' */

/** Earlier outages are folded, so that the instances stay on the first screen. */
const UNFOLDED_OUTAGES = 3;
/** Instances that die together do so some milliseconds apart, which is not worth calling degraded. */
const MIN_DEGRADED_MS = 1000;

/**
 * Returns the available part of a time. It rounds down, so that only a time without an outage is 100 %.
 * @param {number} observedMs
 * @param {number} downMs
 */
function formatAvailability(observedMs, downMs) {
  if (!downMs) return '100 %';
  return `${(Math.floor((10_000 * Math.max(0, observedMs - downMs)) / observedMs) / 100).toFixed(2)} %`;
}

/**
 * @param {Availability} availability
 * @param {Route} route
 */
export function availabilitySection(availability, route) {
  const { health, window, outages } = availability;
  return html`<section class="availability" aria-label="Availability">
    <header class="section-bar">${figure(availability, route)}${spanPicker(route)}</header>
    ${serviceStrip(health, window, contentWidth(), outages ?? [])}${stripAxis(window, contentWidth())}
    ${window.kept_since ? html`<p class="note">Events before ${formatMoment(window.kept_since, now())} are no longer kept. Earlier outages come from end records, and do not count towards the percentage.</p>` : nothing}
    ${outageList(availability, route)}
  </section>`;
}

/**
 * Returns how much of the window the listed outages cover while an instance was up.
 * @param {Availability} availability
 */
function timeDegraded({ health, window, outages }) {
  const start = Date.parse(window.kept_since ?? window.since);
  let [lengthMs, downMs] = [0, 0];
  for (const outage of outages ?? []) {
    lengthMs += Math.max(0, Date.parse(outage.to ?? window.until) - Math.max(start, Date.parse(outage.from)));
    downMs += outage.down_ms;
  }
  return lengthMs - Math.min(downMs, health.down_ms); // The oldest outage may have been down before the window.
}

/**
 * @param {Availability} availability
 * @param {Route} route
 */
function figure(availability, route) {
  const { health: { observed_ms: observedMs, down_ms: downMs }, outages, outage_count: count } = availability;
  if (!observedMs) return html`<div><h2>Not observed ${spanWords(route)}</h2></div>`;
  const unknown = unknownSince();
  const down = downMs ? `No instance was up for ${formatDuration(downMs)}.` : `At least one instance was up throughout${availability.window.kept_since ? ' the observed time' : ''}.`;
  const degradedMs = timeDegraded(availability);
  const degraded = degradedMs < MIN_DEGRADED_MS ? '' : `, degraded for ${count > outages.length ? 'at least ' : ''}${formatDuration(degradedMs)}`;
  return html`<div>
    <h2>Available ${formatAvailability(observedMs, downMs)} of the ${formatDuration(observedMs)} observed ${spanWords(route)}${degraded}</h2>
    <p class="soft">${unknown === null ? down : `The time since ${formatMoment(unknown, now())} is not known, so this may be too high.`}</p>
  </div>`;
}

/**
 * @param {Availability} availability
 * @param {Route} route
 */
function outageList({ outages, outage_count: count, window }, route) {
  if (!outages?.length) return nothing;
  /** @param {Outage[]} some */
  const list = (some) => html`<ol class="outages" aria-label="Outages">${some.map((outage) => outageRow(outage, unknownSince() ?? Date.parse(window.until), route))}</ol>`;
  const earlier = outages.slice(UNFOLDED_OUTAGES);
  return html`${list(outages.slice(0, UNFOLDED_OUTAGES))}
    ${earlier.length ? html`<details>
      <summary>${formatCount(count - UNFOLDED_OUTAGES, 'earlier outage')}</summary>
      ${list(earlier)}
      ${count > outages.length ? html`<p class="note">Only the last ${formatNumber(outages.length)} are listed.</p>` : nothing}
    </details>` : nothing}`;
}

/**
 * @param {Outage} outage
 * @param {number} until the last time of which anything is known
 * @param {Route} route
 */
function outageRow({ from, to, down_ms: downMs, before, fewest, deaths }, until, { id, ns }) {
  const lengthMs = Math.max(0, (to ? Date.parse(to) : until) - Date.parse(from));
  const mixed = !fewest && lengthMs - downMs >= MIN_DEGRADED_MS;
  const parts = mixed ? `down for ${formatDuration(downMs)}, degraded for ${formatDuration(lengthMs - downMs)}` : 'none up';
  const depth = fewest ? `as few as ${formatNumber(fewest)}${before > fewest ? ` of ${formatNumber(before)}` : ''} up` : parts;
  const range = { since: new Date(Date.parse(from) - MINUTE_MS).toISOString(), until: to && new Date(Date.parse(to) + MINUTE_MS).toISOString() };
  return html`<li>
    <b class=${fewest ? '' : 'end'}>${fewest ? 'Degraded' : mixed ? 'Outage' : 'Down'}</b>
    <span>${formatMoment(from, now())} to ${to ? `${formatMoment(to, Date.parse(from))} ${zoneName(to)}` : unknownSince() === null ? 'now' : `at least ${formatMoment(until, now())}`}</span>
    <span>${formatDuration(lengthMs)}${to ? '' : ' so far'}</span>
    <span class="soft">${depth}${deaths ? `, ${formatCount(deaths, 'death')}` : ''}</span>
    <a href=${href('events', '', ns, { service: id, ...range })} aria-label="Events of the outage at ${formatMoment(from, now())}">Events</a>
  </li>`;
}
