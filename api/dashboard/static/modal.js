// What the dialogs of all actions share.

import { errorSentence } from './parts.js';
import { store } from './store.js';

/** @import { ApiError } from './api.js' */

/** Modal is a dialog that closes when the address changes. Its heading has the id "confirmation-title". */
export class Modal {
  dialog = document.createElement('dialog');
  lifetime = new AbortController();
  ns = store.ns;
  problem = '';
  sending = false;
  /** Is set when it is no use to try again. */
  obsolete = false;

  /** @param {string} label of the button that opens the dialog */
  constructor(label) {
    this.label = label;
  }

  /** Renders the content into the dialog. */
  draw() {}

  show() {
    const { dialog, lifetime } = this;
    dialog.className = 'confirmation';
    dialog.setAttribute('aria-labelledby', 'confirmation-title');
    dialog.addEventListener('close', () => {
      lifetime.abort();
      dialog.remove();
    });
    addEventListener('hashchange', () => dialog.close(), { signal: lifetime.signal });
    document.body.prepend(dialog);
    this.draw();
    dialog.showModal();
  }

  /**
   * @param {ApiError} error
   * @param {string} outcome
   */
  fail(error, outcome = error.status >= 400 && error.status < 500 ? 'Nothing was changed.' : 'The change was not confirmed.') {
    if (error.status === 401) this.dialog.close(); // The page asks for a token.
    this.problem = `${outcome} ${errorSentence(error)}`;
    if (!error.blocked || !this.sending) return;

    // Only an attempt shows what a proxy allows.
    this.obsolete = true;
    (store.blocked ??= new Set()).add(this.label);
  }
}
