// The owners of a namespace: who is online, and when the others were last seen.

import { now, request } from './api.js';
import { pageLink } from './paging.js';
import { Reading, stateIcon, viewHead, waitingView } from './parts.js';
import { href, withParams } from './router.js';
import { currentTrouble } from './store.js';
import { pollView } from './sync.js';
import { html, nothing } from './ui.js';
import { formatCount, formatDuration, formatMoment, zoneName } from './words.js';

/** @typedef {{owner: string, online: boolean, status?: string, last_seen?: string, waiting?: number}} Owner */

const PAGE_SIZE = 50;
const STATES = { All: '', Online: 'online', Offline: 'offline' };

/**
 * @param {import('./router.js').Route} route
 * @param {AbortSignal} signal
 */
export function openOwners({ ns, params }, signal) {
  /** @type {Reading<{owners: Owner[], next_cursor?: string}>} */
  const reading = new Reading();
  const [state, prefix, cursor] = ['state', 'prefix', 'cursor'].map((name) => params.get(name) || null);
  const query = { ns, state, owner_prefix: prefix, cursor, limit: PAGE_SIZE };
  pollView(signal, 'news of the owners', (turn) => reading.update(request('v1/owners', { query, signal: turn })).then(() => reading.failure));
  return () => {
    if (!reading.value) return [waitingView('Owners', reading.error), filters(state, prefix)];
    const { owners, next_cursor: next } = reading.value;
    const noun = `${state ?? ''} owner`.trim();
    const title = cursor || next ? `The ${noun}s, by name` : owners.length ? formatCount(owners.length, noun) : `No ${noun}s`;
    return html`${viewHead(title, 'An owner is a person or a thing that leases belong to. An offline owner is listed for 30 days.')}
      ${filters(state, prefix)}
      ${owners.length ? html`<table class="owner-table" aria-label="Owners">
        <thead><tr><th scope="col">Owner</th><th scope="col">State</th><th scope="col">Last seen (${zoneName()})</th></tr></thead>
        <tbody>${owners.map(ownerRow)}</tbody>
      </table>` : nothing}
      ${cursor || next ? html`<div class="actions page-links">
        ${pageLink('First', cursor ? withParams({ cursor: '' }) : '')}${pageLink('Next', next ? withParams({ cursor: next }) : '')}
      </div>` : nothing}`;
  };
}

/**
 * @param {string | null} chosen
 * @param {string | null} prefix
 */
function filters(chosen, prefix) {
  const narrow = (/** @type {{target: HTMLInputElement}} */ { target }) => (location.hash = withParams({ prefix: target.value, cursor: '' }));
  return html`<div class="actions owner-filters">
    <div class="spans" role="group" aria-label="State">${Object.entries(STATES).map(([label, state]) =>
      html`<a href=${withParams({ state, cursor: '' })} aria-current=${state === (chosen ?? '') ? 'true' : nothing}>${label}</a>`)}</div>
    <input aria-label="Name begins with" placeholder="Name begins with" .value=${prefix ?? ''} @change=${narrow} />
  </div>`;
}

/** @param {Owner} row */
function ownerRow({ owner, online, status, last_seen: lastSeen, waiting }) {
  const ageMs = lastSeen ? Math.max(1, Math.floor((now() - Date.parse(lastSeen)) / 1000)) * 1000 : 0;
  return html`<tr>
    <th scope="row"><a href=${href('search', '', undefined, { q: owner })}><b>${owner}</b></a></th>
    <td>
      ${stateIcon(currentTrouble() ? 'unknown' : online ? 'alive' : 'left')}
      ${currentTrouble() ? 'was ' : ''}${online ? status ?? 'online' : 'offline'}${waiting ? html`<span class="soft">, ${formatCount(waiting, 'message waits', 'messages wait')}</span>` : nothing}
    </td>
    <td>${lastSeen ? html`${formatMoment(lastSeen, now())}<span class="soft">, ${formatDuration(ageMs)} ago</span>` : nothing}</td>
  </tr>`;
}
