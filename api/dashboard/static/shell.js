// What stands around every view: the header with its navigation, namespace and search.

import { bar, ring } from './lines.js';
import { DEFAULT_NAMESPACE, currentRoute, href } from './router.js';
import { SPANS_MS, askForToken, store } from './store.js';
import { chooseSpan } from './sync.js';
import { html, nothing, redraw, redrawAndFocus } from './ui.js';
import { spanName } from './words.js';

/** @import { Route, View } from './router.js' */

/** @type {[View, string][]} */
const TABS = [['alive', 'Alive'], ['mail', 'Mail'], ['cluster', 'Cluster'], ['connect', 'Connect']];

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
    ${store.prompt ? nothing : [navigation(route), tools()]}
  </header>`;
}

/** @param {Route} route */
function navigation(route) {
  const current = route.view === 'lease' ? 'alive' : route.view;
  return html`<nav aria-label="Views">
    ${TABS.map(([view, name]) => html`<a href=${href(view)} aria-current=${view === current ? 'page' : nothing}>${name}</a>`)}
    <button type="button" aria-expanded=${toolsOpen} @click=${toolsOpen ? closeFind : openFind}>Find</button>
  </nav>`;
}

function tools() {
  const token = store.access?.token;
  return html`<div class="tools ${toolsOpen || store.find ? 'unfolded' : ''}">
    ${token ? html`<button type="button" class="link" title="Use another token" @click=${askForToken}>As ${token.role}</button>` : nothing}
    <form class="namespace" @submit=${changeNamespace}>
      <label for="namespace">Namespace</label>
      <input id="namespace" name="ns" .value=${store.ns} size=${Math.min(20, store.ns.length)} pattern="[A-Za-z0-9._\\-]*"
        title="Type a name of letters, digits and ._- and press Enter" autocomplete="off" autocapitalize="off" spellcheck="false"
        @blur=${(/** @type {Event} */ event) => (inputOf(event).value = store.ns)}>
    </form>
    <form class="find" role="search" @submit=${openFound}>
      <input id="find" aria-label="Find an id" placeholder="Find an id" aria-keyshortcuts="/" maxlength="256" .value=${store.find}
        autocomplete="off" autocapitalize="off" spellcheck="false" @input=${changeFind} @keydown=${handleFindKey}>
      <kbd aria-hidden="true">/</kbd>
    </form>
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

export function openFind() {
  toolsOpen = true;
  redrawAndFocus('#find');
}

/** Empties the search, and moves the focus to the view. */
export function closeFind() {
  toolsOpen = false;
  store.find = '';
  const input = document.getElementById('find');
  if (input instanceof HTMLInputElement) input.value = ''; // lit-html does not know of keys since the last frame.
  redrawAndFocus('main');
  scrollTo(0, 0);
}

/** @param {Event} event */
function changeFind(event) {
  store.find = inputOf(event).value;
  redraw();
}

/** @param {KeyboardEvent} event */
function handleFindKey(event) {
  if (event.key === 'Escape') closeFind();
  if (event.key !== 'ArrowDown') return;
  event.preventDefault();
  redrawAndFocus('main .row, main canvas');
}

/**
 * Opens the only id that matches, or else the id as typed: the node knows more ids than the page.
 * @param {SubmitEvent} event
 */
function openFound(event) {
  event.preventDefault();
  const text = store.find.trim();
  if (!text) return;
  const found = store.roster?.sorted().filter(({ id }) => id.toLowerCase().includes(text.toLowerCase())) ?? [];
  const ambiguous = found.length > 1 && !store.roster?.instances.has(text) && !store.roster?.truncated;
  location.hash = ambiguous ? href('alive') : href('lease', found.length === 1 ? found[0].id : text);
  if (ambiguous) redrawAndFocus('main .row, main canvas');
}

/** Returns the buttons that choose how far back lines reach. */
export function spanPicker() {
  return html`<div class="spans" role="group" aria-label="Time shown">
    ${SPANS_MS.map((spanMs) => html`
      <button type="button" aria-pressed=${spanMs === store.spanMs} @click=${() => chooseSpan(spanMs)}>${spanName(spanMs)}</button>`)}
  </div>`;
}
