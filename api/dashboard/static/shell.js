// What stands around every view: the header with its navigation, namespace and search.

import { accountTools, zonePicker } from './account.js';
import { bar, ring } from './lines.js';
import { href } from './router.js';
import { findBox, openFind } from './search.js';
import { store } from './store.js';
import { VIEW_NAMES } from './title.js';
import { html, nothing, redraw } from './ui.js';

/** @import { Route, View } from './router.js' */

/** @type {View[]} */
const TABS = ['alive', 'machines', 'jobs', 'locks', 'owners', 'incidents', 'availability', 'events', 'mail', 'cluster'];

/** @type {Partial<Record<View, View>>} The tab of each view that has none of its own. */
const TAB_OF = { service: 'alive', instances: 'alive', lease: 'alive', devices: 'owners', rooms: 'owners' };

/** On a narrow screen the search and the token's controls are folded away until "Find" is pressed. */
let unfolded = false;

export function unfoldTools() {
  unfolded = true;
  openFind();
}

export function foldTools() {
  unfolded = false;
  redraw();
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
  const current = TAB_OF[route.view] ?? route.view;
  return html`<nav aria-label="Views">
    ${TABS.map((view) => html`<a href=${href(view)} aria-current=${view === current ? 'page' : nothing}>${VIEW_NAMES[view]}</a>`)}
  </nav>`;
}

/** @param {Route} route */
function tools(route) {
  const open = unfolded || route.view === 'search';
  return html`<div class="namespace">
      <a href=${href('namespaces')} aria-label="Namespace ${route.ns}" title="All namespaces" aria-current=${route.view === 'namespaces' ? 'page' : nothing}>
        <span>Namespace</span> <b>${route.ns}</b>
      </a>
    </div>
    ${zonePicker()}
    <button type="button" class="find-toggle" aria-expanded=${open} @click=${unfolded ? foldTools : unfoldTools}>Find</button>
    <div class="tools ${open ? 'unfolded' : ''}" @keydown=${(/** @type {KeyboardEvent} */ press) => press.key === 'Escape' && foldTools()}>
      ${accountTools()}${findBox(route)}
    </div>`;
}
