// Kept drains: the ids that an operator keeps out of traffic, with or without a lease.

import { asApiError, request } from './api.js';
import { formButton, mayAct } from './incident-actions.js';
import { href } from './router.js';
import { store } from './store.js';
import { thingHref } from './things.js';
import { html, nothing, repeat } from './ui.js';
import { capitalize, formatMoment, quote } from './words.js';

/** @import { Thing } from './thing.js' */
/** @typedef {{id: string, created_at: string, author?: string, reason?: string}} Drain */
/** @typedef {Drain & {thing?: Thing}} NamedDrain thing is what its id stands for, if that is known */

/** Each lookup is a request, so a poll makes no more than these. */
const LOOKUPS_PER_POLL = 50;

/**
 * Returns no drains behind a proxy that keeps them for operators.
 * @param {string} ns
 * @param {AbortSignal} signal
 * @returns {Promise<Drain[]>}
 */
export async function readDrains(ns, signal) {
  try {
    if (!store.blocked?.has('drains')) return (await request('v1/drains', { query: { ns }, signal })).drains;
  } catch (error) {
    if (!asApiError(error).blocked) throw error;
    (store.blocked ??= new Set()).add('drains');
  }
  return [];
}

/**
 * @param {string} ns
 * @param {string} id
 */
export const endDrain = (ns, id) => request(`v1/drains/${encodeURIComponent(id)}`, { method: 'DELETE', query: { ns } });

/**
 * Returns what the lease of an id stands for. Things of other kinds may have the id as their name.
 * @param {string} ns
 * @param {string} id
 * @param {AbortSignal} signal
 */
export async function readThingOf(ns, id, signal) {
  /** @type {{things: Thing[]}} */
  const { things } = await request('v1/things', { query: { ns, name: id }, signal });
  return things.find(({ kind }) => ['instance', 'job', 'device'].includes(kind)) ?? things.find(({ name }) => name !== id);
}

/** Returns a function that reads the drains of a namespace with their things. It looks each id up once. */
export function namedDrainReader() {
  /** @type {Map<string, Thing | undefined>} */
  let things = new Map();

  /** @type {(ns: string, signal: AbortSignal) => Promise<NamedDrain[]>} */
  return async (ns, signal) => {
    const drains = await readDrains(ns, signal);
    things = new Map(drains.filter(({ id }) => things.has(id)).map(({ id }) => [id, things.get(id)]));

    const unknown = drains.filter(({ id }) => !things.has(id)).slice(0, LOOKUPS_PER_POLL);
    for (const { id } of unknown) things.set(id, await readThingOf(ns, id, signal));
    return drains.map((drain) => ({ ...drain, thing: things.get(drain.id) }));
  };
}

/** @param {NamedDrain} drain */
const drainName = ({ id, thing }) => (thing?.kind === 'machine' ? `machine ${thing.name}` : id);

/** @param {NamedDrain} drain */
const endDrainButton = (drain) => formButton('End drain…', drainName(drain), () => ({
  title: `End the drain of ${drainName(drain)}?`,
  verb: 'End drain',
  content: html`<p>If it runs, clients send it new work at once. Otherwise it is in service when it next registers.</p>`,
  send: (_, ns) => endDrain(ns, drain.id),
  done: 'The drain has ended.',
  removes: true,
}));

/** @param {NamedDrain} drain */
export function drainRow(drain) {
  const { id, thing, created_at: created, author, reason } = drain;
  const name = thing?.kind === 'machine'
    ? html`${capitalize(thing.kind)} <a href=${thingHref(thing)}>${thing.name}</a>`
    : html`<a href=${href('lease', id)}>${id}</a>`;

  return html`<li>
    <b>${name}</b>
    <span>is kept out of traffic, even if it restarts</span>
    <span class="soft">Drained at ${formatMoment(created)}${author ? ` by ${quote(author)}` : ''}${reason ? `: ${quote(reason)}` : ''}</span>
    ${mayAct() ? html`<div class="actions">${endDrainButton(drain)}</div>` : nothing}
  </li>`;
}

/** @param {NamedDrain[]} drains */
export const drainList = (drains) =>
  (drains.length ? html`<ul class="declarations drains" aria-label="Kept drains">${repeat(drains, ({ id }) => id, drainRow)}</ul>` : nothing);
