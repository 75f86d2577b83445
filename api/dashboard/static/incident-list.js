// The list of incidents, which the overview, the page of a service and the view Incidents share.

import { now } from './api.js';
import { incidentActions } from './incident-actions.js';
import { failureWords, foldIncidents, isGrave, isHealthyAgain, isOver, shortName, shortSentence, statement } from './incident-words.js';
import { checkOutput } from './lease-facts.js';
import { shortenNames } from './names.js';
import { href } from './router.js';
import { unknownSince } from './store.js';
import { thingHref, thingLink } from './things.js';
import { html, isPhone, nothing, repeat, svg } from './ui.js';
import { plainName, watchedName } from './watched.js';
import { capitalize, formatCount, formatDuration, formatMoment, formatNumber, formatRoughly, joinWords, quote } from './words.js';

/** @import { Failure, Incident, IncidentMailbox } from './incident.js' */
/** @import { ThingRef } from './thing.js' */
/** @import { Group } from './incident-words.js' */

const MAX_FOLDED_NAMES = 3;
const MAX_ID_LENGTH = 40;

/** The shapes of the tab's icon, and two calm ones. */
const SHAPES = {
  down: svg`<path class="fill-end" d="M1 1h16v16H1z"/><path class="cut" d="M5 5l8 8m0-8l-8 8"/>`,
  degraded: svg`<path class="fill-held" d="M9 1l9 16H0z"/><path class="cut" d="M9 7v5m0 1.4v2"/>`,
  silenced: svg`<path class="stroke-soft" d="M2 2h14v14H2zM5 9h8"/>`,
  ended: svg`<path class="stroke-soft" d="M2 9h12m0-6v12"/>`,
};

/** @param {Incident} incident */
export const shapeOf = (incident) => (incident.outcome ? 'ended' : incident.silenced ? 'silenced' : isGrave(incident) ? 'down' : 'degraded');

/**
 * @param {Incident[]} incidents the open ones first
 * @param {number} limit of the entries; a link leads to the others
 * @param {number} total
 */
export function incidentList(incidents, limit = Infinity, total = incidents.length) {
  const ended = incidents.filter(({ outcome }) => outcome).map((incident) => ({ incident, folded: [] }));
  const groups = [...foldIncidents(incidents.filter(({ outcome }) => !outcome)), ...ended].slice(0, limit);
  if (!groups.length) return nothing;
  const rest = groups.reduce((left, { folded }) => left - 1 - folded.length, total);
  return html`<ul class="incidents" aria-label="Incidents">${repeat(groups, ({ incident }) => incident.id, entry)}</ul>
    ${rest > 0 ? html`<p class="more-incidents"><a href=${href('incidents')}>${formatCount(rest, 'more open incident')}</a></p>` : nothing}`;
}

/**
 * @param {Group} group
 * @returns {unknown}
 */
function entry({ incident, folded }) {
  const { id, thing } = incident;
  const { details } = statement(incident);
  return html`<li class="incident" data-shape=${shapeOf(incident)}>
    <svg class="state-icon" width="18" height="18" aria-hidden="true">${SHAPES[shapeOf(incident)]}</svg>
    <div class="incident-head">
      <h2><a href=${href('incidents', String(id))} title=${thing.name}>${shortSentence(incident)}</a></h2>
      <p class="soft">${details ? `${details}, ` : ''}${periodWords(incident)} ${incidentMarks(incident)}</p>
    </div>
    ${incidentActions(incident, folded)}
    <div class="incident-body">
      ${dismissalReason(incident)}${failureList(incident, isPhone() || incident.outcome ? 1 : 2)}
      ${folded.length ? foldedList(folded) : nothing}
    </div>
  </li>`;
}

/**
 * Returns "since 10:16:00 (12 min)" or "lasted 12 min, from 10:16:00 to 10:28:00".
 * @param {Incident} incident
 */
export function periodWords(incident) {
  const { since, ended_at: end } = incident;
  if (end) return `lasted ${formatDuration(Date.parse(end) - Date.parse(since))}, from ${formatMoment(since)} to ${formatMoment(end)}`;

  const ms = (unknownSince() ?? now()) - Date.parse(since);
  const subject = isHealthyAgain(incident) ? 'incident open ' : ''; // Else the time would pass for that of the recovery.
  return `${subject}since ${formatMoment(since)}${ms < 60_000 ? '' : ` (${formatRoughly(ms)})`}`;
}

/** @param {Incident} incident */
export function incidentMarks({ severity, flapping, silenced, outcome }) {
  return html`${severity ? html`<span class="lease-tag" data-severity=${silenced || outcome ? nothing : severity}>${severity}</span>` : nothing}
    ${flapping ? html`<span class="lease-tag">flapping</span>` : nothing}
    ${silenced && !outcome ? html`<a class="lease-tag" href=${href('incidents', '', undefined, { show: 'silences' })}>silenced</a>` : nothing}`;
}

/** @param {Incident} incident */
export const dismissalReason = ({ dismissal }) => (dismissal?.reason ? html`<p class="incident-reason">Reason: ${quote(dismissal.reason)}</p>` : nothing);

/**
 * Lists the failures of an incident: the ids that are not back first, and the latest of those first.
 * @param {Incident} incident
 */
export function failureList({ id, thing, failures = [], unlisted = 0 }, limit = Infinity) {
  if (!failures.length) return nothing;
  const shown = [...failures].sort((a, b) => Number(isOver(a)) - Number(isOver(b)) || Date.parse(b.at) - Date.parse(a.at)).slice(0, limit);
  const labels = shortenNames(failures.map((failure) => failure.id), limit === Infinity ? Infinity : MAX_ID_LENGTH);
  const rest = failures.length - shown.length + unlisted;
  /** @param {Failure} failure */
  const item = (failure) => {
    const { who, words } = failureWords(failure, thing);
    const isThing = thing.kind === 'machine' || (thing.name === failure.id && thing.kind !== 'service');
    return html`<li><a href=${isThing ? thingHref(thing) : href('lease', failure.id)} title=${failure.id}>${labels.get(who) ?? capitalize(who)}</a>${words}.
      ${failure.count > 1 ? `It has failed ${formatNumber(failure.count)} times.` : nothing}
      ${failure.back_at ? html`<b>Back at ${formatMoment(failure.back_at)}.</b>` : nothing}
      ${failure.passes_again ? html`<b>Its check passes again.</b>` : nothing}
      ${limit === Infinity ? checkOutput(failure) : nothing}</li>`;
  };
  const others = limit === Infinity
    ? `${formatCount(rest, 'more failure is', 'more failures are')} not listed.`
    : html`<a href=${href('incidents', String(id))}>${formatCount(rest, 'more failure')}</a>`;
  return html`<ul class="failures">${repeat(shown, (failure) => failure.id, item)}${rest ? html`<li>${others}</li>` : nothing}</ul>`;
}

/**
 * Lists the mailboxes of an incident about mail, each with a link to its messages.
 * @param {Incident} incident
 */
export function mailboxList({ mailboxes = [], unlisted_mailboxes: unlisted = 0 }) {
  /** @param {IncidentMailbox} mailbox */
  const item = ({ id, failing, held, dead, expired }) => {
    const counts = Object.entries({ failing, 'held back': held, dead, 'expired unread': expired });
    const words = counts.flatMap(([state, count]) => (count ? `${formatNumber(count)} ${state}` : []));
    return html`<li><a href=${href('lease', id)}>${id}</a>: ${words.join(', ')}</li>`;
  };
  const rest = unlisted ? html`<li>${formatCount(unlisted, 'more mailbox is', 'more mailboxes are')} not listed.</li>` : nothing;
  return html`<ul class="failures" aria-label="Mailboxes">${repeat(mailboxes, ({ id }) => id, item)}${rest}</ul>`;
}

/** @param {Incident[]} folded */
function foldedList(folded) {
  const names = folded.slice(0, MAX_FOLDED_NAMES).map(({ thing }) => shortName(thing.name));
  if (folded.length > names.length) names.push(`${formatNumber(folded.length - names.length)} more`);
  return html`<details>
    <summary>It took down instances of <b>${joinWords(names)}</b></summary>
    <ul class="incidents">${repeat(folded, ({ id }) => id, (incident) => entry({ incident, folded: [] }))}</ul>
  </details>`;
}

/** These kinds have no page but that of their incident. */
const PAGELESS = ['receiver', 'space', 'bootstrap', 'client', 'namespace'];

/** @param {ThingRef} thing */
export function kindAndLink(thing) {
  if (thing.kind === 'mail') return `Mail for ${thing.name}`;
  if (thing.kind === 'space') return 'The cluster';
  if (thing.watched) return html`Watched service <a href=${thingHref({ ...thing, name: watchedName(thing.name) })}>${plainName(thing.name)}</a>`;
  return html`${capitalize(thing.kind)} ${PAGELESS.includes(thing.kind) ? thing.name : thingLink(thing)}`;
}
