// Lists of messages: how they are read, and how a waiting message is shown.

import { now, requestWithHeaders } from './api.js';
import { html, nothing } from './ui.js';
import { formatCount, formatMoment } from './words.js';

/**
 * @typedef {object} Letter A waiting message or a dead letter.
 * @property {string} id
 * @property {string} from
 * @property {unknown} [body]
 * @property {string} [body_b64]
 * @property {string} enqueued_at
 * @property {number} attempts
 * @property {string} [reason]
 * @property {string} [owner]
 * @property {string} [service]
 * @property {boolean} [strict]
 * @property {boolean} [blocking]
 *
 * @typedef {{messages: Letter[], next_cursor?: string, etag?: string}} LetterPage
 */

const MAX_BODY = 400;

/**
 * Reads a page of messages. Bodies come from the node's disk, so the node sends them only if they differ from the known page.
 * @param {string} path
 * @param {import('./api.js').Query} query
 * @param {LetterPage | null | undefined} known
 * @param {AbortSignal} signal
 * @returns {Promise<LetterPage>}
 */
export async function readPage(path, query, known, signal) {
  const { body, headers } = await requestWithHeaders(path, { query, signal, etag: known?.etag, reviver: keepNumbers });
  return known && !body ? known : { ...body, etag: headers.get('ETag') };
}

/**
 * keepNumbers is a reviver for JSON.parse that keeps the digits of numbers which JavaScript
 * would round, such as 64-bit ids in a body. Browsers without JSON.rawJSON round them.
 * @param {string} _key
 * @param {unknown} value
 * @param {{source?: string}} [context]
 */
function keepNumbers(_key, value, context) {
  if (typeof value !== 'number' || !context?.source || context.source === String(value)) return value;
  return /** @type {{rawJSON?: (text: string) => unknown}} */ (JSON).rawJSON?.(context.source) ?? value;
}

/** @param {Letter} letter */
export const bodyText = (letter) => letter.body_b64 ?? JSON.stringify(letter.body ?? null);

/**
 * Returns "sent at 03:10:07, nacked 2 times".
 * @param {Letter} letter
 */
export function historyWords({ enqueued_at: sent, attempts }) {
  return `sent at ${formatMoment(sent, now())}${attempts ? `, nacked ${formatCount(attempts, 'time')}` : ''}`;
}

/**
 * Returns the item of a list of waiting messages.
 * @param {Letter} letter
 * @param {string} to
 */
export function waitingItem(letter, to) {
  const { from, reason, body_b64: base64 } = letter;
  const text = bodyText(letter);

  return html`<li>
    <span>To <bdi>${to}</bdi>${from ? html` from <bdi>${from}</bdi>` : nothing}</span>
    <span class="soft">${historyWords(letter)}${base64 === undefined ? '' : ', in base64'}</span>
    ${holdNote(letter)}
    ${reason ? html`<p>Last failure: “<bdi>${reason}</bdi>”</p>` : nothing}
    <div class="run-output"><pre>${text.length > MAX_BODY ? `${text.slice(0, MAX_BODY)}…` : text}</pre></div>
  </li>`;
}

/** @param {Letter} letter */
function holdNote({ blocking, strict }) {
  if (blocking) return html`<p><b class="end">Holds back later messages while it is retried.</b></p>`;
  return strict ? html`<p>Strict: later messages wait for it.</p>` : nothing;
}
