// The mail that waits for a person or a device: the messages to the owner, and those in the mailboxes of its ids.

import { asApiError, now, request } from './api.js';
import { keepNumbers } from './letters.js';
import { errorSentence } from './parts.js';
import { href } from './router.js';
import { currentTrouble, may } from './store.js';
import { html, nothing, repeat } from './ui.js';
import { formatCount, formatMoment } from './words.js';

/** @import { ApiError } from './api.js' */
/** @import { Letter } from './letters.js' */
/** @typedef {{id: string, pending: number, dead: number}} Mailbox */
/** @typedef {{messages: Letter[], more: boolean} | {error: ApiError} | null} Listing null if the token may not read it */

const PAGE_SIZE = 20;
const MAX_READ_MAILBOXES = 5;
const MAX_BODY = 400;
/** Bodies come from the node's disk, so they are read only this often while the counts stay the same. */
const REREAD_MS = 10_000;

/** @param {number} count */
export const waitWords = (count) => `${formatCount(count, 'message')} ${currentTrouble() ? 'waited' : count === 1 ? 'waits' : 'wait'}`;

/** @param {number} count */
const unlistedWords = (count) => `${formatCount(count, 'is', 'are')} not listed here.`;

/** @param {Listing | undefined} listing */
const messagesOf = (listing) => (listing && 'messages' in listing ? listing.messages : []);

export class WaitingMail {
  /** What was last read. It is replaced as a whole, so that its counts and its messages belong together. */
  known = {
    waiting: 0,
    mailboxes: /** @type {Mailbox[]} */ ([]),
    toOwner: /** @type {Listing} */ (null),
    inMailboxes: /** @type {Listing[]} */ ([]),
    readAt: -Infinity,
  };

  /**
   * @param {string} owner
   * @param {string} ns
   */
  constructor(owner, ns) {
    this.owner = owner;
    this.ns = ns;
  }

  /**
   * @param {number} waiting for the owner; 0 unless the token may count all mail
   * @param {Mailbox[]} mailboxes those that have messages
   * @param {AbortSignal} signal
   */
  async read(waiting, mailboxes, signal) {
    const { owner, known } = this;
    const same = waiting === known.waiting && JSON.stringify(mailboxes) === JSON.stringify(known.mailboxes);
    if (same && performance.now() - known.readAt < REREAD_MS) return;

    // Without peek, a nacked message would count as delivered again, and its reader's next ack could end it unread.
    const [toOwner, ...inMailboxes] = await Promise.all([
      this.list('v1/owners', owner, {}, signal),
      ...mailboxes.slice(0, MAX_READ_MAILBOXES).map(({ id, pending }) => (pending ? this.list('v1/mailboxes', id, { peek: true }, signal) : null)),
    ]);
    if (!signal.aborted) this.known = { waiting, mailboxes, toOwner, inMailboxes, readAt: performance.now() };
  }

  /**
   * @param {'v1/owners' | 'v1/mailboxes'} route
   * @param {string} id
   * @param {import('./api.js').Query} query
   * @param {AbortSignal} signal
   * @returns {Promise<Listing>}
   */
  async list(route, id, query, signal) {
    if (!may('msg:receive', id)) return null;

    try {
      const options = { query: { ...query, ns: this.ns, limit: PAGE_SIZE }, signal, reviver: keepNumbers };
      const page = await request(`${route}/${encodeURIComponent(id)}/messages`, options);
      return { messages: page.messages, more: Boolean(page.next_cursor) };
    } catch (error) {
      return { error: asApiError(error) };
    }
  }

  render() {
    const { owner, known: { mailboxes, toOwner, inMailboxes } } = this;

    // A device's mailbox has a copy of each message to its owner, under the same id.
    const letters = new Map(messagesOf(toOwner).map((letter) => [letter.id, { letter, to: owner }]));
    inMailboxes.forEach((listing, index) => {
      for (const letter of messagesOf(listing)) {
        const { id } = mailboxes[index];
        const key = letter.owner || letter.service ? letter.id : `${id} ${letter.id}`;
        if (!letters.has(key)) letters.set(key, { letter, to: letter.owner ?? letter.service ?? id });
      }
    });

    const rest = [...this.ownerNotes(), ...mailboxes.flatMap((mailbox, index) => mailboxNotes(mailbox, inMailboxes[index]))];
    const oldestFirst = [...letters].sort(([, a], [, b]) => Date.parse(a.letter.enqueued_at) - Date.parse(b.letter.enqueued_at));

    return html`<section class="waiting-mail" aria-label="Mail">
      <h2>${letters.size && !rest.length ? waitWords(letters.size) : 'Mail'}</h2>
      ${letters.size ? html`<ol class="runs">${repeat(oldestFirst, ([key]) => key, ([, { letter, to }]) => letterItem(letter, to))}</ol>` : nothing}
      ${rest.map((note) => html`<p>${note}</p>`)}
      ${letters.size || rest.length ? nothing : html`<p class="soft">No message ${currentTrouble() ? 'waited' : 'waits'}.</p>`}
    </section>`;
  }

  /** Says what the list of messages leaves out, apart from the mailboxes that are known. */
  ownerNotes() {
    const { owner, known: { waiting, toOwner } } = this;
    const unlisted = waiting - messagesOf(toOwner).length;
    const notes = [];

    if (toOwner && 'error' in toOwner) notes.push(`The messages to ${owner} could not be read. ${errorSentence(toOwner.error)}`);
    if (unlisted > 0) notes.push(html`<b>${waitWords(waiting)} for ${owner}.</b> ${toOwner ? unlistedWords(unlisted) : 'This token may not read them.'}`);
    else if (toOwner && 'more' in toOwner && toOwner.more) notes.push(`There are more messages to ${owner}.`);

    if (!may('msg:count', '*')) {
      notes.push(may('msg:count') ? 'This token sees only the mail of its own ids, so other messages may wait.' : 'This token may not see mail, so it is not known whether any waits.');
    }
    return notes;
  }
}

/**
 * Says what the list of messages leaves out of a mailbox, such as those behind a strict one.
 * @param {Mailbox} mailbox
 * @param {Listing | undefined} listing
 */
function mailboxNotes({ id, pending, dead }, listing) {
  const link = html`<a href=${href('mail', id)}>the mailbox ${id}</a>`;
  const unlisted = pending - messagesOf(listing).length;
  const notes = [];

  if (unlisted > 0) notes.push(html`<b>${waitWords(pending)}</b> in ${link}, with any copies of those to its owner. ${unlisted < pending ? unlistedWords(unlisted) : ''}`);
  if (dead) notes.push(html`<b class="end">${formatCount(dead, 'dead letter')}</b> in ${link}.`);
  return notes;
}

/**
 * @param {Letter} letter
 * @param {string} to
 */
function letterItem({ from, enqueued_at: sent, attempts, body, body_b64: base64 }, to) {
  const text = base64 ?? JSON.stringify(body ?? null);
  return html`<li>
    <span>To <bdi>${to}</bdi>${from ? html` from <bdi>${from}</bdi>` : nothing}</span>
    <span class="soft">sent at ${formatMoment(sent, now())}${attempts ? `, nacked ${formatCount(attempts, 'time')}` : ''}${base64 === undefined ? '' : ', in base64'}</span>
    <div class="run-output"><pre>${text.length > MAX_BODY ? `${text.slice(0, MAX_BODY)}…` : text}</pre></div>
  </li>`;
}
