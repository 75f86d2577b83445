// The panel of an opened mailbox, with its dead letters.

import { now, request } from './api.js';
import { Reading, anotherTokenButton, errorSentence, outdatedNote, refusalOf } from './parts.js';
import { href } from './router.js';
import { may } from './store.js';
import { thingLink } from './things.js';
import { copyButton, html, nothing, redraw, redrawAndFocus, repeat } from './ui.js';
import { formatCount, formatDuration, formatMoment } from './words.js';

/** @typedef {{id: string, from: string, body?: unknown, body_b64?: string, enqueued_at: string, attempts: number, reason?: string, owner?: string, service?: string}} Letter */

const PAGE_SIZE = 10;

/** Letters reads and shows the dead letters of one mailbox. */
export class Letters {
  /** @type {Reading<import('./mail.js').Mailbox>} */
  mailbox = new Reading();
  /** @type {Reading<{messages: Letter[], next_cursor?: string}>} */
  page = new Reading();
  /** @type {Reading<import('./thing.js').Things>} The person or device that the id belongs to. */
  owners = new Reading();
  /** @type {string | undefined} */
  cursor;
  /** The number of dead letters when the page was read, or -1 if it must be read again. */
  listedCount = -1;
  /** @type {string | null} The id of the letter whose body is shown; null means the first. */
  opened = null;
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
  }

  /** read gets the counts. Bodies come from the node's disk, so it gets them only after a change. */
  async read() {
    const { id, ns, signal, cursor } = this;
    if (!may('msg:count', id)) return;
    const [mailbox] = await Promise.all([
      this.mailbox.update(request(this.path, { query: { ns }, signal })),
      this.owners.update(request('v1/things', { query: { ns, kind: 'person,device', name: id }, signal })),
    ]);
    if (!mailbox || mailbox.dead === this.listedCount || !may('msg:admin', id)) return;
    const query = { ns, cursor, limit: PAGE_SIZE };
    if (await this.page.update(request(`${this.path}/dead`, { query, signal, reviver: keepNumbers }))) this.listedCount = mailbox.dead;
  }

  /** @param {string | undefined} cursor */
  async showPage(cursor) {
    this.cursor = cursor;
    this.listedCount = -1;
    await this.refresh();
    redrawAndFocus('.letters h2');
  }

  /** @param {Letter} letter */
  async requeue(letter) {
    if (this.sending) return;
    this.sending = true;
    this.outcome = '';
    // No other letter opens in its place, where a second click would send that one too.
    this.opened = letter.id;
    redraw();
    const path = `${this.path}/dead/${encodeURIComponent(letter.id)}/requeue`;
    const error = await refusalOf(request(path, { method: 'POST', query: { ns: this.ns } }));
    this.outcome = error ? `Sending it again was not confirmed. ${errorSentence(error)}` : `The letter was sent again to ${this.id}.`;
    await this.showPage(this.cursor);
    this.sending = false;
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
    const mailbox = this.mailbox.value;
    if (mailbox && !mailbox.dead) {
      const waiting = `${formatCount(mailbox.pending, 'message waits', 'messages wait')} in this mailbox, the oldest for ${formatDuration(mailbox.oldest_age_ms)}.`;
      return html`<p class="soft">${mailbox.pending ? waiting : 'The mailbox itself is empty.'} There are no dead letters.</p>
        <div class="actions view-actions"><a class="button" href=${href('lease', id)}>History of ${id}</a></div>`;
    }
    if (!may('msg:admin', id)) {
      return html`<p class="soft">Reading dead letters and sending them again takes a service, gateway or admin token for ${id}.</p>
        ${anotherTokenButton()}`;
    }
    const page = this.page.value;
    const error = this.mailbox.error ?? this.page.error;
    if (!page) return html`<p class="soft">${error ? errorSentence(error) : 'Loading…'}</p>`;
    const opened = this.opened ?? page.messages[0]?.id;
    const item = (/** @type {Letter} */ letter) => this.renderLetter(letter, letter.id === opened);
    return html`<p class="note">Each was nacked too often. A letter that is sent again goes to the end of the mailbox and starts over.</p>
      ${outdatedNote(error)}
      <ul>${repeat(page.messages, (/** @type {Letter} */ letter) => letter.id, item)}</ul>
      <div class="actions">
        ${this.cursor ? html`<button @click=${() => this.showPage(undefined)}>First letters</button>` : nothing}
        ${page.next_cursor ? html`<button @click=${() => this.showPage(page.next_cursor)}>Next letters</button>` : nothing}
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
        <span class="soft">${sender}sent at ${formatMoment(letter.enqueued_at, now())}, nacked ${formatCount(letter.attempts, 'time')}</span>
      </button>
      ${isOpen ? this.renderBody(letter) : nothing}
    </li>`;
  }

  /** @param {Letter} letter */
  renderBody(letter) {
    const body = letter.body_b64 ?? JSON.stringify(letter.body ?? null);
    return html`<pre tabindex="0">${body}</pre>
      <div class="actions">
        <button class="primary" aria-disabled=${this.sending} @click=${() => this.requeue(letter)}>Send again</button>
        ${copyButton(body, letter.body_b64 === undefined ? 'Copy body' : 'Copy body as base64', '')}
      </div>`;
  }
}

/**
 * keepNumbers is a reviver for JSON.parse that keeps the digits of numbers which JavaScript
 * would round, such as 64-bit ids in a body. Browsers without JSON.rawJSON round them.
 * @param {string} _key
 * @param {unknown} value
 * @param {{source?: string}} [context]
 */
export function keepNumbers(_key, value, context) {
  if (typeof value !== 'number' || !context?.source || context.source === String(value)) return value;
  return /** @type {{rawJSON?: (text: string) => unknown}} */ (JSON).rawJSON?.(context.source) ?? value;
}
