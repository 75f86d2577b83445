// The locks of a namespace: who holds each, and who waits for it.

import { now, request } from './api.js';
import { pageLink } from './paging.js';
import { Reading, stateIcon, viewHead, waitingView } from './parts.js';
import { href, withParams } from './router.js';
import { credentialsNote, hostAndPort, rollcallCommand, shellQuote, snippet } from './snippets.js';
import { currentTrouble, shownState } from './store.js';
import { pollView } from './sync.js';
import { html, nothing } from './ui.js';
import { formatCount, formatDuration, formatMoment, formatNumber, zoneName } from './words.js';

/** @import { Lock, LockSummary, LocksPage } from './browse.js' */
/** @import { Route } from './router.js' */
/** @import { Lease } from './wire.js' */

const PAGE_SIZE = 50;
const NAMED_HOLDERS = 3;
/** The most waiters that the page of a lock lists. */
const MAX_WAITERS = 100;

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openLocks(route, signal) {
  const { id, ns, params } = route;
  /** @type {Reading<any>} */
  const reading = new Reading();
  const path = id ? `v1/locks/${encodeURIComponent(id)}` : 'v1/locks';
  const query = id ? { ns, limit: MAX_WAITERS } : { ns, limit: PAGE_SIZE, cursor: params.get('cursor') };
  pollView(signal, 'news of the locks', (turn) => reading.update(request(path, { query, signal: turn })).then(() => reading.failure));
  return () => {
    const { value, error } = reading;
    const all = id || (params.has('cursor') && !value) ? html`<p class="crumbs"><a href=${href('locks')}>All locks</a></p>` : nothing;
    if (!value) return [all, waitingView(id || 'Locks', error)];
    return html`<div class="locks-page">${all}${id ? lockView(value) : listView(value, params.has('cursor'))}</div>`;
  };
}

/**
 * Links to a contender, whose id is the name of the lock, a colon, and what tells it from the others.
 * @param {string} id
 */
const contenderLink = (id, name = '') => html`<a href=${href('lease', id)} title=${id}>${id.slice(name.length + 1)}</a>`;

/** @param {string} time */
const age = (time) => formatDuration(Math.max(1, Math.floor((now() - Date.parse(time)) / 1000)) * 1000);

/** @param {number} count */
const waitWords = (count) => `${count ? formatCount(count, 'contender') : 'Nobody'} ${currentTrouble() ? 'waited' : count > 1 ? 'wait' : 'waits'}`;

/** @param {string} name */
function takeSnippet(name) {
  if (name.startsWith('-')) return nothing; // The command would take it for a flag.
  const command = rollcallCommand(`lock ${shellQuote(name)} -- sleep 60`);
  return html`<div class="snippets">${snippet('Take a lock', 'The command waits for the lock, and runs while it is held.', command, 'primary')}</div>
    ${credentialsNote()}`;
}

/**
 * @param {LocksPage} page
 * @param {boolean} later whether it is not the first page
 */
function listView({ locks, next_cursor: cursor }, later) {
  const tense = currentTrouble() ? 'was' : 'is';
  if (!locks.length && !later) return [viewHead(`No lock ${tense} in use`, 'A lock is listed while somebody holds it or waits for it.'), takeSnippet('scheduler')];
  const paged = later || cursor;
  const past = currentTrouble() ? (locks.length === 1 ? ' was' : ' were') : '';
  const waiting = locks.reduce((sum, lock) => sum + lock.waiting, 0);
  const lead = paged ? 'By name.' : `${waitWords(waiting)}.`;
  return html`${viewHead(paged ? 'Locks in use' : `${formatCount(locks.length, 'lock')}${past} in use`, `${lead} A name leads to the addresses and the queue.`)}
    <table class="lock-table" aria-label="Locks">
      <thead><tr><th scope="col">Lock</th><th scope="col">Held by</th><th scope="col">Waiting</th></tr></thead>
      <tbody>${locks.map(summaryRow)}</tbody>
    </table>
    ${paged ? html`<div class="actions page-links">
      ${pageLink('First', later ? withParams({ cursor: '' }) : '')}${pageLink('Next', cursor ? withParams({ cursor }) : '')}
    </div>` : nothing}`;
}

/** @param {LockSummary} lock */
function summaryRow({ name, holders, waiting, blocked }) {
  return html`<tr>
    <th scope="row"><a href=${href('locks', name)}><b>${name}</b></a></th>
    <td>
      ${holders.slice(0, NAMED_HOLDERS).map((id) => html`<div>${contenderLink(id, name)}</div>`)}
      ${holders.length > NAMED_HOLDERS ? html`<div class="soft">and ${formatNumber(holders.length - NAMED_HOLDERS)} more</div>` : nothing}
      ${blocked ? html`<div class="held">${formatCount(blocked, 'blocked slot')}</div>` : nothing}
    </td>
    <td>${waiting ? formatNumber(waiting) : html`<span class="soft">nobody</span>`}</td>
  </tr>`;
}

/** @param {Lock} lock */
function lockView({ name, holders, waiters, waiting, blocked }) {
  const tense = currentTrouble() ? 'was' : 'is';
  if (!holders.length && !waiting && !blocked.length) return [viewHead(`${name} ${tense} free`, `${waitWords(0)} for it.`), takeSnippet(name)];
  const by = holders.length === 1 ? holders[0].id.slice(name.length + 1) : formatNumber(holders.length);
  return html`${viewHead(`${name} ${tense} ${holders.length ? `held by ${by}` : 'blocked'}`, `${waitWords(waiting)} for it.`)}
    ${blocked.map(({ id, ends_in_ms: endsInMs }) => html`<p class="view-warning">
      <b class="held">A slot is blocked for another ${formatDuration(endsInMs)}.</b>
      Its holder ${contenderLink(id, name)} was evicted or replaced, and may still be running until then.
    </p>`)}
    ${contenders(holders.length === 1 ? 'Holder' : 'Holders', holders, name, false)}
    ${contenders('Waiting, in this order', waiters, name, true)}
    ${waiting > waiters.length ? html`<p class="list-empty soft">${formatNumber(waiting - waiters.length)} more wait behind them.</p>` : nothing}`;
}

/**
 * The node keeps when a contender asked for the lock, but not when it got it.
 * @param {string} title
 * @param {Lease[]} leases
 * @param {string} name of the lock
 * @param {boolean} numbered
 */
function contenders(title, leases, name, numbered) {
  if (!leases.length) return nothing;
  /** @type {(lease: Lease, index: number) => unknown} */
  const row = (lease, index) => html`<tr>
    <th scope="row">
      ${numbered ? html`<b class="lock-place">${index + 1}</b>` : nothing}${stateIcon(shownState(lease))} ${contenderLink(lease.id, name)}
      ${shownState(lease) === 'alive' ? nothing : html`<span class="soft">${shownState(lease)}</span>`}
    </th>
    <td>asked at ${formatMoment(lease.granted_at, now())}<span class="soft">, ${age(lease.granted_at)} ago</span></td>
    <td><code>${hostAndPort(lease)}</code></td>
    <td>${Object.entries(lease.meta ?? {}).map(([key, value]) => html`<code class="lease-tag">${key}=${value}</code> `)}</td>
  </tr>`;
  return html`<h2>${title}</h2>
    <table class="lock-table contenders" aria-label=${title}>
      <thead><tr><th scope="col">Contender</th><th scope="col">Time (${zoneName()})</th><th scope="col">Address</th><th scope="col">Meta</th></tr></thead>
      <tbody>${leases.map(row)}</tbody>
    </table>`;
}
