// The header's personal controls: the time zone, the token's role, and signing out.

import { setToken } from './api.js';
import { currentRoute, withParams } from './router.js';
import { askForToken, store } from './store.js';
import { html, nothing, redrawAndFocus } from './ui.js';
import { LOCAL_ZONE, chooseZone, usesUTC } from './words.js';

export function zonePicker() {
  return html`<select id="zone" aria-label="Time zone" title="The local time zone is ${LOCAL_ZONE}" @change=${changeZone}>
    <option value="local" ?selected=${!usesUTC()}>Local time</option>
    <option value="utc" ?selected=${usesUTC()}>UTC</option>
  </select>`;
}

export function accountTools() {
  const token = store.access?.token;
  if (!token) return nothing;
  return html`<div class="account">
    <button type="button" class="link" title="Use another token" @click=${askForToken}>As ${token.role}</button>
    <button type="button" class="link" @click=${signOut}>Sign out</button>
  </div>`;
}

/** @param {Event} event */
function changeZone(event) {
  chooseZone(/** @type {HTMLSelectElement} */ (event.target).value === 'utc' ? 'utc' : 'local');

  // The choice replaces a zone that the address names.
  if (currentRoute().params.has('tz')) history.replaceState(null, '', withParams({ tz: '' }));

  // "Today" and a time in the address mean other moments in the other zone, so the view is opened again.
  dispatchEvent(new HashChangeEvent('hashchange'));
  redrawAndFocus('#zone');
}

/** Loads the page again, which leaves nothing in any module's memory, or in the address. */
function signOut() {
  setToken('');
  document.body.hidden = true; // The node may be slow to send the page.
  document.title = 'rollcall';
  history.replaceState(null, '', location.pathname);
  location.reload();
}
