// The prompt for a token. The input has no name, so that no form can put it into an address.

import { nodeName, showPrompt, store } from './store.js';
import { commandBox, html, nothing, redraw, redrawAndFocus } from './ui.js';
import { formatMoment } from './words.js';

let revealed = false;

/**
 * Says why a token got a 401, or nothing if the request had none.
 * @param {import('./api.js').ApiError} error
 */
export function explainRefusal(error) {
  const expiresAt = store.access?.token?.expires_at;
  switch (error.problem.reason) {
    case 'no_token':
      return '';
    case 'expired_token':
      return expiresAt ? `This token ended at ${formatMoment(expiresAt)}.` : 'This token has expired.';
    case 'revoked_token':
      return 'This token was revoked.';
    default:
      return `${nodeName()} does not know this token.`;
  }
}

function toggleRevealed() {
  revealed = !revealed;
  redraw();
}

function keepToken() {
  store.prompt = null;
  redrawAndFocus('main');
}

/** @param {(token: string) => void} useToken */
export function tokenPrompt(useToken) {
  /** @param {SubmitEvent} event */
  function submitToken(event) {
    event.preventDefault();
    const token = /** @type {HTMLInputElement} */ (document.getElementById('token')).value.trim();
    revealed = false;
    if (/^[!-~]+$/.test(token)) useToken(token);
    else showPrompt('A token begins with rc_ and has no spaces. Copy it again.');
  }
  const refusal = store.prompt?.refusal;
  return html`<div class="token-prompt">
    <h1>This cluster asks for a token</h1>
    <p class="lead">${nodeName()} is up, but without a token it tells nobody who is alive.</p>
    <form @submit=${submitToken}>
      <label for="token">Token</label>
      <div class="token-input">
        <input id="token" type=${revealed ? 'text' : 'password'} required autocomplete="off" autocapitalize="off" spellcheck="false"
          aria-invalid=${Boolean(refusal)} aria-describedby="token-refusal token-note">
        <button type="button" class="link" @click=${toggleRevealed}>${revealed ? 'Hide' : 'Show'}</button>
      </div>
      <button class="primary">Open</button>
      <p id="token-refusal" class="end" role="alert">${refusal || nothing}</p>
      <p id="token-note" class="soft">It stays in this tab until you sign out, close it or reload it, and goes to this node only.</p>
      ${store.access ? html`<p><button type="button" class="link" @click=${keepToken}>Go back</button></p>` : nothing}
    </form>
    <p>If you have no token, an admin of the cluster can create one that reads all namespaces:</p>
    ${commandBox("rollcall token create --role reader --ns '*'")}
  </div>`;
}
