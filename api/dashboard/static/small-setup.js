// A small setup: which namespace is one, and the machines and jobs that its overview lists.

import { liveTotal, serviceTotal } from './summary.js';
import { readThings } from './thing-list.js';
import { countKind, kindHref, pluralOf, thingList } from './things.js';
import { html, nothing } from './ui.js';
import { capitalize } from './words.js';

/** @import { Overview } from './health.js' */
/** @import { KindCount, Thing } from './thing.js' */
/** @typedef {{kind: string, total: number, things: Thing[]}} KindRows */

/** A small setup fits a screen or two in one column. Its things are limited, because listing its instances reads all its leases. */
const LIMITS = { services: 12, instances: 12, things: 500 };
/** A small setup may grow to this multiple of the limits, since a deploy can double its instances. */
const MAX_GROWTH = 2;

const LISTED_KINDS = ['machine', 'job'];
/** Of each kind. The node lists the things in trouble first. */
const MAX_ROWS = 12;

/** @type {Map<string, boolean>} Whether each namespace was small when it was last read. It outlasts a change of view or span. */
const wasSmall = new Map();

/** @param {KindCount[]} kinds */
export const thingTotal = (kinds) => kinds.reduce((sum, { total }) => sum + total, 0);

/** @param {Overview} overview */
export const instanceTotal = ({ counts }) => liveTotal(counts) + counts.missing;

/**
 * Decides whether a namespace is small. A large one stays large until the page is reloaded, so the layout changes at most once.
 * @param {string} ns
 * @param {Overview} overview
 * @param {KindCount[]} kinds
 */
export function decideSmall(ns, overview, kinds) {
  const before = wasSmall.get(ns);
  if (before === false) return false;

  const size = Math.max(
    serviceTotal(overview) / LIMITS.services,
    instanceTotal(overview) / LIMITS.instances,
    thingTotal(kinds) / LIMITS.things,
  );
  const small = size <= (before ? MAX_GROWTH : 1);
  wasSmall.set(ns, small);
  return small;
}

/**
 * Reads the first machines and jobs, with one request for each of these kinds that the namespace has.
 * @param {string} ns
 * @param {KindCount[]} kinds
 * @param {AbortSignal} signal
 * @returns {Promise<KindRows[]>}
 */
export function readKindRows(ns, kinds, signal) {
  const listed = kinds.filter(({ kind }) => LISTED_KINDS.includes(kind));

  return Promise.all(listed.map(async ({ kind, total }) => {
    const { things } = await readThings({ ns, kind, limit: MAX_ROWS }, signal);
    return { kind, total, things };
  }));
}

/** @param {KindRows} rows */
export function kindSection({ kind, total, things }) {
  const title = capitalize(pluralOf(kind));
  const all = html`<p class="note more-lines"><a href=${kindHref(kind)}>All ${countKind(total, kind)}</a></p>`;

  return html`<section class="kind-rows" data-kind=${kind}>
    <h2><a href=${kindHref(kind)}>${title}</a></h2>
    ${thingList(things, { label: title })}
    ${total > MAX_ROWS ? all : nothing}
  </section>`;
}
