// The history of a service: how available it was within the chosen span, and its outages.

import { now } from './api.js';
import { monthLink, outageStrip, silencedRemark, silencedSentence } from './outages.js';
import { href } from './router.js';
import { spanPicker, spanWords } from './span.js';
import { unknownSince } from './store.js';
import { serviceStrip, stripAxis } from './strip.js';
import { contentWidth, html, nothing } from './ui.js';
import { leaseServiceOf } from './watched.js';
import { MINUTE_MS, formatAvailability, formatCount, formatDuration, formatMoment, formatNumber, zoneName } from './words.js';

/** @import { Availability, Outage } from './browse.js' */
/** @import { Route } from './router.js' */
/** @import { Thing } from './thing.js' */

const DAYS = { key: '90d', name: '90 days' };
/** Earlier outages are folded, so that the instances stay on the first screen. */
const UNFOLDED_OUTAGES = 3;
/** Instances that die together do so some milliseconds apart, which is not worth calling degraded. */
const MIN_DEGRADED_MS = 1000;

/**
 * Shows the availability of a service in the overview. Its page has the same figure, and the time that it covers.
 * @param {import('./health.js').ServiceHealth} health
 */
export function availabilityFigure({ observed_ms: observedMs, down_ms: downMs }) {
  if (!observedMs) return nothing;
  return html`<div class="available soft"><b>${formatAvailability(observedMs, downMs)}</b> available</div>`;
}

/**
 * Shows the outages of a span beside its instances, or those of 90 days by the day.
 * @param {{thing: import('./thing.js').Description, availability: Availability | null}} standing
 * @param {Route} route
 */
export function historySection({ thing, availability }, route) {
  if (!availability) return outageStrip(thing.history, monthLink(thing));
  const picker = html`<div class="actions history-tools">${spanPicker(route, DAYS)}${monthLink(thing)}</div>`;
  if (route.params.get('span') === DAYS.key) return outageStrip(thing.history, picker);

  const { health, window, outages } = availability;
  const unknown = unknownSince();
  const unwatched = thing.watched ? [...(thing.history?.unknown ?? []), ...(thing.history?.excused ?? [])] : undefined;
  const figure = health.observed_ms ? `Available ${formatAvailability(health.observed_ms, health.down_ms)} of the ${formatDuration(health.observed_ms)} observed` : 'Not observed';
  return html`<section class="availability" aria-label="Availability">
    <header class="section-bar"><h2>${figure} ${spanWords(route)}</h2>${picker}</header>
    ${serviceStrip(health, window, contentWidth(), outages ?? [], unwatched)}${stripAxis(window, contentWidth())}
    ${unknown === null ? nothing : html`<p class="note">The time since ${formatMoment(unknown, now())} is not known, so this may be too high.</p>`}
    ${window.kept_since ? html`<p class="note">Events before ${formatMoment(window.kept_since, now())} are no longer kept, so the numbers of instances before then are not known.</p>` : nothing}
    ${health.excused_ms ? html`<p class="note">For ${formatDuration(health.excused_ms)} it was retired or had a minimum of 0. That time does not count.</p>` : nothing}
    ${health.silenced_ms ? html`<p class="note">${silencedSentence(health.silenced_ms)}</p>` : nothing}
    ${outageList(availability, thing)}
  </section>`;
}

/**
 * @param {Availability} availability
 * @param {Thing} thing
 */
function outageList({ outages, outage_count: count, window }, thing) {
  if (!outages?.length) return nothing;
  /** @param {Outage[]} some */
  const list = (some) => html`<ol class="outages" aria-label="Outages">${some.map((outage) => outageRow(outage, unknownSince() ?? Date.parse(window.until), thing))}</ol>`;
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
 * @param {Thing} thing
 */
function outageRow({ from, to, down_ms: downMs, silenced_ms: silencedMs, before, fewest, deaths }, until, thing) {
  const lengthMs = Math.max(0, (to ? Date.parse(to) : until) - Date.parse(from));
  const mixed = !fewest && lengthMs - downMs >= MIN_DEGRADED_MS;
  const noneUp = thing.watched ? 'every check failed' : 'none up';
  const parts = mixed ? `down for ${formatDuration(downMs)}, degraded for ${formatDuration(lengthMs - downMs)}` : noneUp;
  const depth = fewest ? `as few as ${formatNumber(fewest)}${before > fewest ? ` of ${formatNumber(before)}` : ''} ${thing.watched ? 'passing' : 'up'}` : parts;
  const range = { since: new Date(Date.parse(from) - MINUTE_MS).toISOString(), until: to && new Date(Date.parse(to) + MINUTE_MS).toISOString() };
  return html`<li>
    <b class=${fewest ? '' : 'end'}>${fewest ? 'Degraded' : mixed ? 'Outage' : 'Down'}</b>
    <span>${formatMoment(from, now())} to ${to ? `${formatMoment(to, Date.parse(from))} ${zoneName(to)}` : unknownSince() === null ? 'now' : `at least ${formatMoment(until, now())}`}</span>
    <span>${formatDuration(lengthMs)}${to ? '' : ' so far'}</span>
    <span class="soft">${depth}${deaths ? `, ${formatCount(deaths, 'death')}` : ''}${silencedRemark(silencedMs, lengthMs)}</span>
    <a href=${href('events', '', thing.ns, { service: leaseServiceOf(thing), ...range })} aria-label="Events of the outage at ${formatMoment(from, now())}">Events</a>
  </li>`;
}
