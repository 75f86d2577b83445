// The list of the namespaces that the token may read, those with trouble first.

import { request } from './api.js';
import { isAlarming, kindLine } from './kinds.js';
import { pageLinks, pageOffset } from './paging.js';
import { Reading, stateIcon, viewHead, waitingView } from './parts.js';
import { href } from './router.js';
import { currentTrouble, store, tense } from './store.js';
import { pollView } from './sync.js';
import { html, nothing, repeat } from './ui.js';
import { formatCount } from './words.js';

/** @import { NamespaceHealth, Namespaces } from './health.js' */

const PAGE_SIZE = 100;

/**
 * @param {import('./router.js').Route} route
 * @param {AbortSignal} signal
 */
export function openNamespaces(route, signal) {
  /** @type {Reading<Namespaces>} */
  const list = new Reading();
  const query = { ns: route.ns, things: true, offset: pageOffset(route, PAGE_SIZE), limit: PAGE_SIZE };
  pollView(signal, 'list of namespaces', (turn) => list.update(request('v1/namespaces', { query, signal: turn })).then(() => list.failure));
  return () => {
    if (!list.value) return [waitingView('Namespaces', list.error), nameForm()];
    const { namespaces, total } = list.value;
    const narrowed = store.access?.token?.namespaces?.length ? ' Only the namespaces of this token are listed.' : '';
    if (!total) return [viewHead(tense('No namespace has a lease'), `A namespace begins with its first lease.${narrowed}`), nameForm()];
    return html`${viewHead(formatCount(total, 'namespace'), `Those in trouble come first.${narrowed}`)}
      <table class="namespaces" aria-label="Namespaces">
        <thead><tr><th scope="col">Namespace</th><th scope="col">Things</th></tr></thead>
        <tbody>${repeat(namespaces, ({ ns }) => ns, (health) => namespaceRow(health, health.ns === route.ns))}</tbody>
      </table>
      ${pageLinks(route, total, PAGE_SIZE)}${nameForm()}`;
  };
}

/** Opens a namespace that is not listed: it may have only mail, or nothing yet. */
function nameForm() {
  /** @param {SubmitEvent} event */
  const open = (event) => {
    event.preventDefault();
    location.hash = href('alive', '', String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get('ns')));
  };
  return html`<form class="actions namespace-form" @submit=${open}>
    <label for="namespace">Another namespace</label>
    <input id="namespace" name="ns" required pattern="[A-Za-z0-9._\\-]*" title="Letters, digits and ._-" autocomplete="off" autocapitalize="off" spellcheck="false">
    <button>Open</button>
  </form>`;
}

/**
 * @param {NamespaceHealth} health
 * @param {boolean} current
 */
function namespaceRow({ ns, kinds }, current) {
  const state = kinds.some(isAlarming) ? 'expired' : currentTrouble() ? 'unknown' : kinds.length ? 'alive' : 'left';
  return html`<tr>
    <th scope="row">${stateIcon(state)} <a href=${href('alive', '', ns)} aria-current=${current ? 'true' : nothing}>${ns}</a></th>
    <td>${kinds.length ? kindLine(kinds, false) : 'none'}</td>
  </tr>`;
}
