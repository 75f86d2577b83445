// How a thing is linked, marked and listed. Its kind, name and state are the node's words.

import { now } from './api.js';
import { stateIcon } from './parts.js';
import { href } from './router.js';
import { currentTrouble, tense } from './store.js';
import { html, nothing, repeat } from './ui.js';
import { MINUTE_MS, capitalize, formatCount, formatMoment, formatRoughly } from './words.js';

/** @import { View } from './router.js' */
/** @import { Thing, ThingRef } from './thing.js' */
/** @typedef {ThingRef & Partial<Thing>} SomeThing */
/** @typedef {Record<string, (thing: Thing) => unknown>} Columns the cells of a list, by their heading */

/** @type {Record<string, [list: View, page: View]>} The other kinds are listed only while they have an incident. */
const VIEWS = {
  service: ['alive', 'service'],
  instance: ['instances', 'lease'],
  machine: ['machines', 'machines'],
  job: ['jobs', 'jobs'],
  lock: ['locks', 'locks'],
  device: ['devices', 'devices'],
  person: ['owners', 'owners'],
  room: ['rooms', 'rooms'],
};

/** @type {[states: string[], shape: string, colour: string][]} */
const LOOKS = [
  [['down', 'dead', 'unreachable', 'missing', 'late', 'vacant'], 'expired', 'end'],
  [['failed', 'failing', 'restarting', 'stuck', 'full', 'expired'], 'failed', 'end'],
  [['hung', 'unhealthy'], 'critical', 'end'],
  [['degraded', 'warning', 'expiring', 'flapping', 'recovering'], 'critical', 'held'],
  [['blocked', 'held'], 'held', 'held'],
  [['paused'], 'held', ''],
  [['starting', 'draining', 'running'], 'draining', ''],
  [['up', 'ok', 'occupied', 'online'], 'alive', ''],
  [['stopped', 'free', 'empty', 'offline'], 'left', ''],
];

/** @type {Record<string, string>} */
const VERBS = { failed: 'has', expired: 'has', failing: 'keeps', restarting: 'keeps' };

/** @param {string} kind */
export const pluralOf = (kind) => ({ person: 'people', mail: 'mail' })[kind] ?? `${kind}s`;

/**
 * Returns "1 machine" or "2 people".
 * @param {number} count
 * @param {string} kind
 */
export const countKind = (count, kind) => (kind === 'mail' ? `mail in ${formatCount(count, 'incident')}` : formatCount(count, kind, pluralOf(kind)));

/**
 * Returns the address of a thing's page, or of its incident if its kind has no pages.
 * @param {SomeThing} thing
 */
export function thingHref({ kind, name, ns, incident }) {
  if (VIEWS[kind]) return href(VIEWS[kind][1], name, ns);
  return kind === 'node' ? href('cluster', '', ns) : href('incidents', String(incident ?? ''), ns);
}

/**
 * Returns the address of the list of a kind.
 * @param {string} kind
 * @param {string} [state] shows only the things in this state
 * @param {string} [ns]
 */
export function kindHref(kind, state, ns) {
  return VIEWS[kind] ? href(VIEWS[kind][0], '', ns, { state }) : href('incidents', '', ns);
}

/**
 * Returns the shape of a thing's state and the class of its colour.
 * @param {SomeThing} thing
 * @returns {{shape: string, colour: string}}
 */
export function stateLook({ kind, state = '', severity, silenced }) {
  if (currentTrouble()) return { shape: 'unknown', colour: '' };
  if (kind === 'lock' && state === 'held') return { shape: 'alive', colour: '' };

  // A declared device is in trouble while it is offline.
  const lookedUp = state === 'offline' && severity ? 'dead' : state;
  const [, shape = 'unknown', colour = ''] = LOOKS.find(([states]) => states.includes(lookedUp)) ?? [];
  return { shape, colour: silenced ? 'soft' : colour };
}

/**
 * Returns "is down" or "has failed", in the past tense unless the page shows the present.
 * @param {string} state
 */
export const statePredicate = (state) => tense(`${VERBS[state] ?? 'is'} ${state}`);

/**
 * Returns the value of data-state.
 * @param {SomeThing} thing
 */
export const presentState = ({ state }) => (currentTrouble() ? 'unknown' : state);

/**
 * Shows the word of a thing's state after its shape.
 * @param {SomeThing} thing
 */
export function stateMark(thing) {
  const { shape, colour } = stateLook(thing);
  const words = currentTrouble() ? statePredicate(thing.state ?? 'unknown') : thing.state;
  return html`<span class="state-mark ${colour}" data-state=${presentState(thing)}>${stateIcon(shape)}${words}</span>`;
}

/**
 * Returns why a thing is in its state, with its times in the page's zone.
 * @param {{reason?: string}} thing
 */
export function reasonWords({ reason = '' }) {
  return reason.replace(/\b(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d) UTC\b/g, (written, date, time) => {
    const at = Date.parse(`${date}T${time}Z`);
    return Number.isNaN(at) ? written : formatMoment(at, now());
  });
}

/**
 * Returns a sentence on why not all is well with a thing that is not in trouble, or ''.
 * @param {{notice?: string}} thing
 */
export const noticeSentence = ({ notice }) => (notice ? `${capitalize(notice.replace(/\.$/, ''))}.` : '');

/**
 * Returns "03:00:00" with "2 h ago", or for a due time with "in 2 h" or "2 h overdue".
 * @param {string | undefined} time
 */
export function timeWords(time, due = false) {
  if (!time) return '';

  const ms = Date.parse(time) - now();
  const distance = Math.abs(ms) < MINUTE_MS ? 'under 1 min' : formatRoughly(Math.abs(ms));
  const relative = !due ? `${distance} ago` : ms > 0 ? `in ${distance}` : `${distance} overdue`;
  return html`${formatMoment(time, now())} ${currentTrouble() ? nothing : html`<span class="note">${relative}</span>`}`;
}

/** @param {SomeThing} thing */
export const thingLink = (thing) => html`<a href=${thingHref(thing)}>${thing.name}</a>`;

/** @type {Columns} */
export const USUAL_COLUMNS = { Since: ({ since }) => timeWords(since), Details: reasonWords };

/**
 * Lists things with their states. If they are of several kinds, each row names its own.
 * @param {Thing[]} things
 * @param {{label?: string, columns?: Columns, withKinds?: boolean}} options
 */
export function thingList(things, { label = 'Things', columns = USUAL_COLUMNS, withKinds = false } = {}) {
  if (!things.length) return nothing;

  const mixed = withKinds || things.some(({ kind }) => kind !== things[0].kind);
  const cells = Object.entries(columns);

  /** @param {Thing} thing */
  const row = (thing) => {
    const note = [mixed && thing.kind, thing.label && thing.label !== thing.name && thing.name].filter(Boolean).join(' ');
    return html`<tr data-kind=${thing.kind} data-name=${thing.name} data-state=${presentState(thing)}>
      <th scope="row"><a href=${thingHref(thing)}><b>${thing.label || thing.name}</b></a> ${note ? html`<span class="note">${note}</span>` : nothing}</th>
      <td data-label="State">${stateMark(thing)} ${thing.silenced ? html`<span class="note">silenced</span>` : nothing}</td>
      ${cells.map(([heading, cell]) => html`<td data-label=${heading}>${cell(thing) || nothing}</td>`)}
    </tr>`;
  };

  return html`<table class="matches things" aria-label=${label}>
    <thead><tr>${['Name', 'State', ...Object.keys(columns)].map((heading) => html`<th scope="col" data-column=${heading}>${heading}</th>`)}</tr></thead>
    <tbody>${repeat(things, ({ ns, kind, name }) => `${ns} ${kind} ${name}`, row)}</tbody>
  </table>`;
}
