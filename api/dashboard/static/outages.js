// The outages of a thing in the last 90 days, as a strip of days and as a list.

import { href } from './router.js';
import { currentTrouble } from './store.js';
import { html, nothing } from './ui.js';
import { formatCount, formatDate, formatDuration, formatMoment, startOfDay } from './words.js';

/** @import { OutageSpan, Outages } from './thing.js' */
/** @typedef {{from: number, to: number, incident?: number}} Period */

const DAYS = 90;
/** The strip links each day to one incident. The list has more, and is easier to hit with a finger. */
const LISTED = 3;
const MAX_FOLDED = 100;

/**
 * Returns the last days between two times, the oldest first. A day on which the clocks change has 23 or 25 hours.
 * @param {number} since
 * @param {number} until
 */
function daysBetween(since, until) {
  /** @type {Period[]} */
  const days = [{ from: startOfDay(until), to: until }];
  while (days.length < DAYS && days[0].from > since) days.unshift({ from: startOfDay(days[0].from - 1), to: days[0].from });
  if (since < until) days[0].from = Math.max(days[0].from, since);
  return days;
}

/** @type {(a: Period, b: Period) => number} */
const overlap = (a, b) => Math.max(0, Math.min(a.to, b.to) - Math.max(a.from, b.from));

/**
 * Returns how much of a day some periods cover. They may overlap each other.
 * @param {Period} day
 * @param {Period[]} periods oldest first
 */
function covered(day, periods) {
  let total = 0;
  let from = day.from;
  for (const period of periods) {
    total += overlap({ from, to: day.to }, period);
    from = Math.max(from, period.to);
  }
  return total;
}

/**
 * @param {Period} day
 * @param {Period[]} outages
 * @param {Period[]} unknown
 * @param {Period[]} excused
 */
function dayCell(day, outages, unknown, excused) {
  const own = outages.filter((outage) => overlap(day, outage) > 0 || (outage.from >= day.from && outage.from < day.to));
  const unknownMs = covered(day, unknown);
  const excusedMs = covered(day, excused);
  const date = formatDate(day.from);

  let words = own.length ? `${formatCount(own.length, 'outage')}, ${formatDuration(covered(day, own))}` : 'no outage';
  if (unknownMs && own.length) words += `; unknown for ${formatDuration(unknownMs)}`;
  else if (unknownMs) words = unknownMs < day.to - day.from ? `unknown for ${formatDuration(unknownMs)}` : 'unknown';
  if (excusedMs) words += `; ${formatDuration(excusedMs)} not counted`;

  const counts = !unknownMs && excusedMs < day.to - day.from;
  const { incident } = [...own].sort((a, b) => overlap(day, b) - overlap(day, a))[0] ?? {};
  const text = html`<span class="visually-hidden">${date}: ${words}</span>`;
  return html`<li data-day=${own.length ? 'outage' : counts ? 'clear' : 'unknown'} title="${date}: ${words}">
    ${incident ? html`<a href=${href('incidents', String(incident))}>${text}</a>` : text}
  </li>`;
}

/**
 * Returns ", silenced", or ", silenced for 5 min" if the outage outlasted its silence, or ''.
 * @param {number | undefined} silencedMs
 * @param {number} lengthMs of the outage
 */
export function silencedRemark(silencedMs, lengthMs) {
  if (!silencedMs) return '';
  return silencedMs < lengthMs ? `, silenced for ${formatDuration(silencedMs)}` : ', silenced';
}

/** @param {number | undefined} silencedMs */
export const silencedSentence = (silencedMs) =>
  (silencedMs ? `For ${formatDuration(silencedMs)} it was down during a silence. That time does not count.` : '');

/**
 * @param {OutageSpan} outage
 * @param {string} until
 */
function outageItem({ from, to, incident, silenced_ms: silencedMs }, until) {
  const lengthMs = Date.parse(to ?? until) - Date.parse(from);
  const length = formatDuration(lengthMs);
  const start = formatMoment(from, Date.parse(until));
  const period = to ? `${length} from ${start}` : `${length} since ${start}, ${currentTrouble() ? 'not over when last known' : 'not over yet'}`;
  const words = period + silencedRemark(silencedMs, lengthMs);
  return html`<li>${incident ? html`<a href=${href('incidents', String(incident))}>${words}</a>` : words}</li>`;
}

/** @param {Outages} history */
function outageList({ outages, until }) {
  if (!outages.length) return nothing;

  const items = outages.slice(-LISTED - MAX_FOLDED).reverse().map((outage) => outageItem(outage, until));
  const folded = items.slice(LISTED);
  return html`<ul class="outage-list" aria-label="Latest outages">${items.slice(0, LISTED)}</ul>
    ${folded.length ? html`<details><summary>${formatCount(folded.length, 'earlier outage')}</summary><ul class="outage-list">${folded}</ul></details>` : nothing}`;
}

/**
 * Returns the link to the availability report, filtered by a service, machine or job.
 * @param {import('./thing.js').ThingRef} thing
 */
export const monthLink = ({ ns, kind, name }) => html`<a class="month-link" href=${href('availability', '', ns, { kind, q: name })}>By month</a>`;

/**
 * Shows the history of a description. Time without records is unknown, and never counts as up. The strip begins with the records.
 * @param {Outages | undefined} history
 * @param {unknown} tools links to other spans
 */
export function outageStrip(history, tools = nothing) {
  if (!history) return nothing;

  const [since, until] = [history.since, history.until].map(Date.parse);
  /** @type {(spans: OutageSpan[]) => Period[]} */
  const periods = (spans) => spans.map(({ from, to, incident }) => ({ from: Date.parse(from), to: to ? Date.parse(to) : until, incident }));
  const outages = periods(history.outages);
  const excused = periods(history.excused ?? []);
  const unknown = [{ from: 0, to: since }, ...periods(history.unknown)];
  const days = daysBetween(unknown[1]?.from <= since ? unknown[1].to : since, until);

  const unknownMs = covered({ from: since, to: until }, unknown);
  const total = history.total_ms || !history.silenced_ms ? `${formatDuration(history.total_ms)} in total` : 'silenced';
  const found = history.count ? `${formatCount(history.count, 'outage')}, ${total}.` : 'No outage.';
  const extent = unknownMs ? ` Records cover ${formatDuration(until - since - unknownMs)}; the rest is unknown.` : '';
  const excusedMs = covered({ from: since, to: until }, excused);
  const excuse = excusedMs ? ` For ${formatDuration(excusedMs)} it was retired or had a minimum of 0.` : '';

  return html`<section class="outage-strip" aria-label="Outages">
    <header class="section-bar"><h2>Last ${DAYS} days</h2> <p title="A failure counts once it outlasts its grace period.">${found}${extent}${excuse} ${silencedSentence(history.silenced_ms)}</p>${tools}</header>
    <ol class="outage-days" aria-label="Days">${days.map((day) => dayCell(day, outages, unknown, excused))}</ol>
    <p class="note" aria-hidden="true">A column for each day since ${formatDate(days[0].from)}</p>
    ${outageList(history)}
  </section>`;
}
