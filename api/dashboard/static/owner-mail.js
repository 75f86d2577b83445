// The mail that waits for a person or a device: the messages to the owner, and those in the mailboxes of its ids.

import { asApiError } from './api.js';
import { readPage, waitingItem } from './messages.js';
import { errorSentence } from './parts.js';
import { href } from './router.js';
import { currentTrouble, may } from './store.js';
import { html, nothing, repeat } from './ui.js';
import { formatCount } from './words.js';

/** @import { ApiError } from './api.js' */
/** @import { LetterPage } from './messages.js' */
/** @typedef {{id: string, pending: number, dead: number}} Mailbox */
/** @typedef {LetterPage | {error: ApiError} | null} Listing null if the token may not read it */

const PAGE_SIZE = 20;
const MAX_READ_MAILBOXES = 5;

/** @param {number} count */
export const waitWords = (count) => `${formatCount(count, 'message')} ${currentTrouble() ? 'waited' : count === 1 ? 'waits' : 'wait'}`;

/** @param {number} count */
const unlistedWords = (count) => `${formatCount(count, 'is', 'are')} not listed here.`;

/** @param {Listing | undefined} listing */
const pageOf = (listing) => (listing && 'messages' in listing ? listing : null);

/** @param {Listing | undefined} listing */
const messagesOf = (listing) => pageOf(listing)?.messages ?? [];

export class WaitingMail {
  /** What was last read. It is replaced as a whole, so that its counts and its messages belong together. */
  known = {
    waiting: 0,
    mailboxes: /** @type {Mailbox[]} */ ([]),
    toOwner: /** @type {Listing} */ (null),
    inMailboxes: /** @type {Map<string, Listing>} */ (new Map()),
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
    const ids = mailboxes.slice(0, MAX_READ_MAILBOXES).filter(({ pending }) => pending).map(({ id }) => id);

    const [toOwner, ...listings] = await Promise.all([
      this.list(owner, `v1/owners/${encodeURIComponent(owner)}/messages`, known.toOwner, signal),
      ...ids.map((id) => this.list(id, `v1/mailboxes/${encodeURIComponent(id)}/waiting`, known.inMailboxes.get(id), signal)),
    ]);
    const inMailboxes = new Map(ids.map((id, index) => [id, listings[index]]));

    if (!signal.aborted) this.known = { waiting, mailboxes, toOwner, inMailboxes };
  }

  /**
   * @param {string} id of the mailbox, or the owner
   * @param {string} path
   * @param {Listing | undefined} known
   * @param {AbortSignal} signal
   * @returns {Promise<Listing>}
   */
  async list(id, path, known, signal) {
    if (!may('msg:admin', id)) return null;

    try {
      return await readPage(path, { ns: this.ns, limit: PAGE_SIZE }, pageOf(known), signal);
    } catch (error) {
      return { error: asApiError(error) };
    }
  }

  render() {
    const { owner, known: { mailboxes, toOwner, inMailboxes } } = this;

    // A device's mailbox has a copy of each message to its owner, under the same id. Only a copy knows its failures.
    const letters = new Map(messagesOf(toOwner).map((letter) => [letter.id, { letter, to: owner }]));
    for (const [id, listing] of inMailboxes) {
      for (const letter of messagesOf(listing)) {
        const key = letter.owner || letter.service ? letter.id : `${id} ${letter.id}`;
        const listed = letters.get(key)?.letter;
        if (!listed || letter.attempts > listed.attempts) letters.set(key, { letter, to: letter.owner ?? letter.service ?? id });
      }
    }

    const rest = [...this.ownerNotes(), ...mailboxes.flatMap((mailbox) => mailboxNotes(mailbox, inMailboxes.get(mailbox.id)))];
    const oldestFirst = [...letters].sort(([, a], [, b]) => Date.parse(a.letter.enqueued_at) - Date.parse(b.letter.enqueued_at));

    return html`<section class="waiting-mail" aria-label="Mail">
      <h2>${letters.size && !rest.length ? waitWords(letters.size) : 'Mail'}</h2>
      ${letters.size ? html`<ol class="runs">${repeat(oldestFirst, ([key]) => key, ([, { letter, to }]) => waitingItem(letter, to))}</ol>` : nothing}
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
    else if (pageOf(toOwner)?.next_cursor) notes.push(`There are more messages to ${owner}.`);

    if (!may('msg:count', '*')) {
      notes.push(may('msg:count') ? 'This token sees only the mail of its own ids, so other messages may wait.' : 'This token may not see mail, so it is not known whether any waits.');
    }
    return notes;
  }
}

/**
 * Says what the list of messages leaves out of a mailbox.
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
