// The panel of an opened mailbox, with its dead letters and its waiting messages.

import { request } from './api.js';
import { bodyText, historyWords, readPage, waitingItem } from './messages.js';
import { Reading, anotherTokenButton, errorSentence, outdatedNote, refusalOf } from './parts.js';
import { href } from './router.js';
import { may } from './store.js';
import { thingLink } from './things.js';
import { copyButton, html, nothing, redraw, redrawAndFocus, repeat } from './ui.js';
import { formatCount, formatDuration } from './words.js';

/** @import { Letter, LetterPage } from './messages.js' */

const PAGE_SIZE = 10;

/** PagedList is the shown page of the dead letters or of the waiting messages. */
class PagedList {
  /** @type {Reading<LetterPage>} */
  page = new Reading();
  /** @type {string | undefined} */
  cursor;

  /**
   * @param {string} path
   * @param {string} noun for the buttons that turn pages
   * @param {string} heading selects the element that gets the focus when a page is turned
   */
  constructor(path, noun, heading) {
    this.path = path;
    this.noun = noun;
    this.heading = heading;
  }

  /**
   * @param {string} ns
   * @param {AbortSignal} signal
   */
  async read(ns, signal) {
    const { cursor } = this;
    const page = await this.page.update(readPage(this.path, { ns, cursor, limit: PAGE_SIZE }, this.page.value, signal));

    if (cursor && page?.messages.length === 0) { // All messages of this page have gone.
      this.cursor = undefined;
      await this.read(ns, signal);
    }
  }
}

/** Letters reads and shows the messages of one mailbox. */
export class Letters {
  /** @type {Reading<import('./mail.js').Mailbox>} */
  mailbox = new Reading();
  /** @type {Reading<import('./thing.js').Things>} The person or device that the id belongs to. */
  owners = new Reading();
  /** @type {string | null} The id of the letter whose body is shown; null means the first. */
  opened = null;
  /** The id of the letter whose Discard… was pressed. */
  discarding = '';
  sending = false;
  outcome = '';

  /**
   * @param {string} id
   * @param {string} ns
   * @param {AbortSignal} signal
   * @param {() => Promise<void>} refresh reads this panel and the view around it again
   */
  constructor(id, ns, signal, refresh) {
    this.id = id;
    this.ns = ns;
    this.signal = signal;
    this.refresh = refresh;
    this.path = `v1/mailboxes/${encodeURIComponent(id)}`;
    this.dead = new PagedList(`${this.path}/dead`, 'letters', '.letters h2');
    this.waiting = new PagedList(`${this.path}/waiting`, 'messages', '.letters h3');
  }

  async read() {
    const { id, ns, signal } = this;
    if (!may('msg:count', id)) return;

    const lists = may('msg:admin', id) ? [this.dead, this.waiting] : [];
    await Promise.all([
      this.mailbox.update(request(this.path, { query: { ns }, signal })),
      this.owners.update(request('v1/things', { query: { ns, kind: 'person,device', name: id }, signal })),
      ...lists.map((list) => list.read(ns, signal)),
    ]);
  }

  /**
   * @param {PagedList} list
   * @param {string | undefined} cursor
   */
  async showPage(list, cursor) {
    list.cursor = cursor;
    await this.refresh();
    redrawAndFocus(list.heading);
  }

  /** @param {Letter} letter */
  requeue(letter) {
    const path = `dead/${encodeURIComponent(letter.id)}/requeue`;
    return this.change(letter, { path, doing: 'Sending it again', done: `The letter was sent again to ${this.id}.` });
  }

  /** @param {Letter} letter */
  discard(letter) {
    return this.change(letter, { path: 'discard', body: { ids: [letter.id] }, doing: 'Discarding it', done: 'The letter was discarded.' });
  }

  /**
   * Sends the request of a letter's button, and shows its outcome.
   * @param {Letter} letter
   * @param {{path: string, body?: unknown, doing: string, done: string}} action
   */
  async change(letter, { path, body, doing, done }) {
    if (this.sending) return;
    this.sending = true;
    this.outcome = '';
    // No other letter opens in its place, where a second click would hit that one too.
    this.opened = letter.id;
    redraw();

    const error = await refusalOf(request(`${this.path}/${path}`, { method: 'POST', query: { ns: this.ns }, body }));
    this.outcome = error ? `${doing} was not confirmed. ${errorSentence(error)}` : done;

    await this.refresh();
    this.discarding = '';
    this.sending = false;
    redrawAndFocus('.letters h2');
  }

  /** @param {string} id of the letter that is to be discarded, or '' to keep it */
  askToDiscard(id) {
    this.opened = id || this.discarding; // The letter stays open, even if another one becomes the first.
    this.discarding = id;
    redrawAndFocus('.letters .discard');
  }

  /** @param {() => void} close */
  render(close) {
    const dead = this.mailbox.value?.dead;
    return html`<section class="letters">
      <div>
        <div class="letters-title">
          <h2 tabindex="-1">${dead ? formatCount(dead, 'dead letter') : 'Mailbox'} of ${this.id}</h2>
          <button class="link" @click=${close}>Close</button>
        </div>
        <p class="outcome" role="status">${this.outcome}</p>
        ${this.renderOwner()}${this.renderContent()}
      </div>
    </section>`;
  }

  /** Messages to an owner wait outside the mailboxes of its ids. */
  renderOwner() {
    const owner = this.owners.value?.things[0];
    if (!owner) return nothing;

    const words = owner.waiting ? html`<b>${formatCount(owner.waiting, 'message waits', 'messages wait')}</b> for` : 'See all the mail of';
    return html`<p>${words} the ${owner.kind} ${thingLink(owner)}.</p>`;
  }

  renderContent() {
    const { id } = this;
    const { value: mailbox, error } = this.mailbox;
    if (!may('msg:count', id)) return tokenNote(id);
    if (!mailbox) return loadingNote(error);

    const { pending, dead } = mailbox;
    return html`${outdatedNote(error ?? this.dead.page.error ?? this.waiting.page.error)}
      ${dead ? this.renderDead() : html`<p class="soft">${pending ? '' : 'The mailbox itself is empty. '}There are no dead letters.</p>`}
      ${pending ? this.renderWaiting(mailbox) : nothing}
      ${(pending || dead) && !may('msg:admin', id) ? tokenNote(id) : nothing}
      <div class="actions view-actions"><a class="button" href=${href('lease', id)}>History of ${id}</a></div>`;
  }

  renderDead() {
    const page = this.dead.page.value;
    if (!page) return nothing;

    const opened = this.opened ?? page.messages[0]?.id;
    const item = (/** @type {Letter} */ letter) => this.renderLetter(letter, letter.id === opened);
    return html`<p class="note">A dead letter is not retried. If you send it again, it goes to the end of the mailbox and starts over.</p>
      <ul>${repeat(page.messages, idOf, item)}</ul>
      ${this.renderPager(this.dead)}`;
  }

  /** @param {import('./mail.js').Mailbox} mailbox */
  renderWaiting({ pending, oldest_age_ms: age }) {
    const messages = this.waiting.page.value?.messages ?? [];
    const item = (/** @type {Letter} */ letter) => waitingItem(letter, letter.owner ?? letter.service ?? this.id);

    return html`<div class="waiting-mail">
      <h3 tabindex="-1">${formatCount(pending, 'message waits', 'messages wait')}, the oldest for ${formatDuration(age)}</h3>
      ${messages.length ? html`<ol class="runs">${repeat(messages, idOf, item)}</ol>` : nothing}
      ${this.renderPager(this.waiting)}
    </div>`;
  }

  /** @param {PagedList} list */
  renderPager(list) {
    const next = list.page.value?.next_cursor;
    return html`<div class="actions">
      ${list.cursor ? html`<button @click=${() => this.showPage(list, undefined)}>First ${list.noun}</button>` : nothing}
      ${next ? html`<button @click=${() => this.showPage(list, next)}>Next ${list.noun}</button>` : nothing}
    </div>`;
  }

  /**
   * @param {Letter} letter
   * @param {boolean} isOpen
   */
  renderLetter(letter, isOpen) {
    const toggle = () => {
      this.opened = isOpen ? '' : letter.id;
      redraw();
    };
    const sender = letter.from ? html`from <bdi>${letter.from}</bdi>, ` : '';
    return html`<li>
      <button class="letter" aria-expanded=${isOpen} @click=${toggle}>
        <span>${letter.reason ? `“${letter.reason}”` : 'No reason was given'}</span>
        <span class="soft">${sender}${historyWords(letter)}</span>
      </button>
      ${isOpen ? this.renderBody(letter) : nothing}
    </li>`;
  }

  /** @param {Letter} letter */
  renderBody(letter) {
    const body = bodyText(letter);
    const actions = html`<button class="primary" aria-disabled=${this.sending} @click=${() => this.requeue(letter)}>Send again</button>
      <button class="discard" @click=${() => this.askToDiscard(letter.id)}>Discard…</button>
      ${copyButton(body, letter.body_b64 === undefined ? 'Copy body' : 'Copy body as base64', '')}`;

    return html`<pre tabindex="0">${body}</pre>
      ${this.discarding === letter.id ? this.renderConfirmation(letter) : html`<div class="actions">${actions}</div>`}`;
  }

  /**
   * The question takes the place of the buttons, so that a double click cannot confirm it.
   * @param {Letter} letter
   */
  renderConfirmation(letter) {
    return html`<p class="question"><b>Delete this letter for good?</b></p>
      <div class="actions">
        <button aria-disabled=${this.sending} @click=${() => this.discard(letter)}>Yes, discard</button>
        <button class="discard" @click=${() => this.askToDiscard('')}>Keep it</button>
      </div>`;
  }
}

/** @param {Letter} letter */
const idOf = (letter) => letter.id;

/** @param {import('./api.js').ApiError | null} error */
const loadingNote = (error) => html`<p class="soft">${error ? errorSentence(error) : 'Loading…'}</p>`;

/** @param {string} id */
function tokenNote(id) {
  return html`<p class="soft">Reading messages and sending them again takes a service, gateway or admin token for ${id}.</p>
    ${anotherTokenButton()}`;
}
