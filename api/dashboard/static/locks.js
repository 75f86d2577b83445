// The locks of a namespace: who holds each, and who waits for it.

import { now, request } from './api.js';
import { outageStrip } from './outages.js';
import { stateIcon } from './parts.js';
import { href } from './router.js';
import { credentialsNote, hostAndPort, rollcallCommand, shellQuote, snippet } from './snippets.js';
import { shownState, tense } from './store.js';
import { openThingList } from './thing-list.js';
import { openThingPage } from './thing-page.js';
import { html, nothing } from './ui.js';
import { formatDuration, formatMoment, formatNumber, liveStateName, zoneName } from './words.js';

/** @import { Lock } from './browse.js' */
/** @import { Route } from './router.js' */
/** @import { Description } from './thing.js' */
/** @import { Lease } from './wire.js' */

/** The most waiters that the page of a lock lists. */
const MAX_WAITERS = 100;
/** The meta that the page shows in other places. */
const SHOWN_META = ['lock_name', 'rollcall_host'];

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openLocks(route, signal) {
  if (!route.id) {
    const lead = 'A lock is listed while it is in use or has an incident.';
    return openThingList(route, signal, { kind: 'lock', title: 'Locks', lead, empty: () => takeSnippet('scheduler') });
  }

  /** @type {(thing: Description, turn: AbortSignal) => Promise<Lock>} */
  const read = ({ id: key = '' }, turn) => request(`v1/locks/${encodeURIComponent(key)}`, { query: { ns: route.ns, limit: MAX_WAITERS }, signal: turn });
  return openThingPage(route, signal, { kind: 'lock', read, body: lockBody });
}

/**
 * Links to a contender, whose id is the key of the lock, a colon, and what tells it from the others.
 * @param {string} id
 */
const contenderLink = (id, key = '') => html`<a href=${href('lease', id)} title=${id}>${id.slice(key.length + 1)}</a>`;

/**
 * Returns the host that a contender's meta names, or else its id, like lockname.Host.
 * @param {Lease} lease
 */
const hostOf = ({ id, meta }) => meta?.rollcall_host ?? /:(?:req@)?([^:]+)-[a-z0-9]{10}$/.exec(id)?.[1] ?? '';

/** @param {string} time */
const age = (time) => formatDuration(Math.max(1, Math.floor((now() - Date.parse(time)) / 1000)) * 1000);

/** @param {string} name */
function takeSnippet(name) {
  if (name.startsWith('-')) return nothing; // The command would take it for a flag.
  const command = rollcallCommand(`lock ${shellQuote(name)} -- sleep 60`);
  return html`<div class="snippets">${snippet('Take a lock', 'The command waits for the lock, and runs while it is held.', command, 'primary')}</div>
    ${credentialsNote()}`;
}

/**
 * @param {Description} thing
 * @param {Lock} lock
 */
function lockBody({ name, history }, { name: key, holders, waiters, waiting, blocked }) {
  if (!holders.length && !waiting && !blocked.length) return [outageStrip(history), takeSnippet(name)];

  return html`${outageStrip(history)}
    ${blocked.map(({ id, ends_in_ms: endsInMs }) => html`<p class="view-warning">
      <b class="held">A slot ${tense('is')} blocked for another ${formatDuration(endsInMs)}.</b>
      Its holder ${contenderLink(id, key)} was evicted or replaced, and may still be running until then.
    </p>`)}
    ${contenders(holders.length === 1 ? 'Holder' : 'Holders', holders, key, false)}
    ${contenders('Waiting, in this order', waiters, key, true)}
    ${waiting > waiters.length ? html`<p class="list-empty soft">${formatNumber(waiting - waiters.length)} more wait behind them.</p>` : nothing}`;
}

/**
 * The node keeps when a contender asked for the lock, but not when it got it.
 * @param {string} title
 * @param {Lease[]} leases
 * @param {string} key of the lock
 * @param {boolean} numbered
 */
function contenders(title, leases, key, numbered) {
  if (!leases.length) return nothing;
  /** @type {(lease: Lease, index: number) => unknown} */
  const row = (lease, index) => html`<tr>
    <th scope="row">
      ${numbered ? html`<b class="lock-place">${index + 1}</b>` : nothing}${stateIcon(shownState(lease))} ${contenderLink(lease.id, key)}
      ${shownState(lease) === 'alive' ? nothing : html`<span class="soft">${liveStateName(lease.state, shownState(lease))}</span>`}
    </th>
    <td>asked at ${formatMoment(lease.granted_at, now())}<span class="soft">, ${age(lease.granted_at)} ago</span></td>
    <td>${hostOf(lease)} <code>${hostAndPort(lease)}</code></td>
    <td>${Object.entries(lease.meta ?? {}).filter(([name]) => !SHOWN_META.includes(name)).map(([name, value]) => html`<code class="lease-tag">${name}=${value}</code> `)}</td>
  </tr>`;
  return html`<section><h2>${title}</h2>
    <table class="lock-table contenders" aria-label=${title}>
      <thead><tr><th scope="col">Contender</th><th scope="col">Time (${zoneName()})</th><th scope="col">Host</th><th scope="col">Meta</th></tr></thead>
      <tbody>${leases.map(row)}</tbody>
    </table></section>`;
}
