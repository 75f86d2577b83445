// Polling for the pages of a service, of events and of locks, which must not pass for current when it fails.

import { now, poll } from './api.js';
import { errorSentence } from './parts.js';
import { currentTrouble } from './store.js';
import { html, nothing } from './ui.js';
import { formatMoment } from './words.js';

/** @import { ApiError } from './api.js' */

const POLL_MS = 2000;
const OUTDATED_MS = 10_000;

/**
 * Repeats a read, and returns the template of a warning that shows while reads fail or hang.
 * Trouble of the whole node is left to the band.
 * @param {AbortSignal} signal
 * @param {(signal: AbortSignal) => Promise<ApiError | null>} read
 */
export function pollPage(signal, read) {
  let readAt = now();
  /** @type {ApiError | null} */
  let error = null;
  poll(signal, POLL_MS, async (turn) => {
    const outcome = await read(turn);
    if (turn.aborted) return;
    error = outcome;
    if (!error) readAt = now();
  });
  return () => {
    if (currentTrouble() || (!error && now() - readAt < OUTDATED_MS)) return nothing;
    return html`<p class="view-warning end">This page has not been updated since ${formatMoment(readAt, now())}. ${error && errorSentence(error)}</p>`;
  };
}
