// What stands around every view: the header with its navigation, namespace and search.

import { accountTools } from './account.js';
import { bar, ring } from './lines.js';
import { DEFAULT_NAMESPACE, currentRoute, href } from './router.js';
import { findBox, openFind } from './search.js';
import { store } from './store.js';
import { html, nothing, redraw } from './ui.js';

/** @import { Route, View } from './router.js' */

/** @type {[View, string][]} */
const TABS = [['alive', 'Alive'], ['events', 'Events'], ['locks', 'Locks'], ['mail', 'Mail'], ['cluster', 'Cluster'], ['connect', 'Connect']];

/** On a narrow screen the inputs are folded away until "Find" is pressed. */
let toolsOpen = false;

/** @param {Route} route */
export function pageTitle({ view, id }) {
  return `${id || TABS.find(([tab]) => tab === view)?.[1]} · rollcall`;
}

/** @param {Route} route */
export function pageHeader(route) {
  return html`<header class="masthead">
    <a class="brand" href=${href('alive')} aria-label="rollcall">
      <svg width="34" height="16" aria-hidden="true">${bar('alive', 0, 19, 8)}${ring('alive', 26, 8)}</svg><span>rollcall</span>
    </a>
    ${store.prompt ? nothing : [navigation(route), tools(route)]}
  </header>`;
}

/** @param {Route} route */
function navigation(route) {
  const current = route.view === 'lease' || route.view === 'service' ? 'alive' : route.view;
  return html`<nav aria-label="Views">
    ${TABS.map(([view, name]) => html`<a href=${href(view)} aria-current=${view === current ? 'page' : nothing}>${name}</a>`)}
    <button type="button" aria-expanded=${toolsOpen} @click=${toggleTools}>Find</button>
  </nav>`;
}

/** @param {Route} route */
function tools(route) {
  return html`<div class="tools ${toolsOpen || route.view === 'search' ? 'unfolded' : ''}">
    ${accountTools()}
    <form class="namespace" @submit=${changeNamespace}>
      <label for="namespace">Namespace</label>
      <input id="namespace" name="ns" .value=${store.ns} size=${Math.min(20, store.ns.length)} pattern="[A-Za-z0-9._\\-]*"
        title="Type a name of letters, digits and ._- and press Enter" autocomplete="off" autocapitalize="off" spellcheck="false"
        @blur=${(/** @type {Event} */ event) => (inputOf(event).value = store.ns)}>
    </form>
    ${findBox(route)}
  </div>`;
}

/** @param {Event} event */
const inputOf = (event) => /** @type {HTMLInputElement} */ (event.target);

/** @param {SubmitEvent} event */
function changeNamespace(event) {
  event.preventDefault();
  const ns = String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get('ns'));
  const { view } = currentRoute();
  location.hash = href(view === 'lease' ? 'alive' : view, '', ns || DEFAULT_NAMESPACE);
}

/** @param {boolean} open */
export function unfoldTools(open) {
  toolsOpen = open;
  redraw();
}

function toggleTools() {
  unfoldTools(!toolsOpen);
  if (toolsOpen) openFind();
}
