// The view of the mailboxes of a namespace: how much waits, and for how long.

import { now, poll, request } from './api.js';
import { Letters } from './letters.js';
import { timeTicks } from './lines.js';
import { Reading, forbiddenView, outdatedNote, stateIcon, viewHead, waitingView } from './parts.js';
import { href, withParams } from './router.js';
import { credentialsNote, rollcallCommand, snippet } from './snippets.js';
import { currentTrouble, may } from './store.js';
import { thingList } from './things.js';
import { contentWidth, html, isPhone, nothing, redraw, redrawAndFocus, repeat, svg } from './ui.js';
import { formatCount, formatDuration, formatMinute, formatNumber } from './words.js';

/** @typedef {{id: string, pending: number, dead: number, oldest_age_ms: number, lease_state?: string}} Mailbox */
/** @typedef {{mailboxes: Mailbox[], totals: {mailboxes: number, pending: number, dead: number}, next_cursor?: string, waiting?: number}} MailboxPage */

const PAGE_SIZE = 100;

const OWNERS_LEAD = 'A message to an owner waits until one of its devices acknowledges it.';

/** The spans of the time axis. The shortest one that has the oldest message is used. */
const SPANS_MS = [5, 15, 60, 6 * 60, 24 * 60].map((minutes) => minutes * 60_000);

/** The percentage of the axis that stays free on the left, for the age of the oldest message. */
const LABEL_ROOM = 20;

/**
 * openMail opens the list of mailboxes, and the mailbox that the route names.
 * @param {import('./router.js').Route} route
 * @param {AbortSignal} signal
 */
export function openMail({ id, ns, params }, signal) {
  const view = new MailView(ns, params, signal);
  view.select(id);
  poll(signal, 3000, () => view.read());
  return () => view.render();
}

class MailView {
  /** @type {Reading<MailboxPage>} */
  page = new Reading();
  /** @type {Reading<import('./thing.js').Things>} The people and devices for whose owner a message waits. */
  owners = new Reading();
  /** @type {Letters | null} */
  letters = null;

  /**
   * @param {string} ns
   * @param {URLSearchParams} params
   * @param {AbortSignal} signal
   */
  constructor(ns, params, signal) {
    this.ns = ns;
    this.params = Object.fromEntries(params);
    this.byAge = params.get('order') !== 'id';
    /** The cursors that led from the first to the shown page of the list by id. */
    this.cursors = this.byAge ? [] : params.get('cursors')?.split(' ') ?? [];
    this.signal = signal;
  }

  async read() {
    if (!may('msg:count')) return;
    const query = { ns: this.ns, limit: PAGE_SIZE, cursor: this.cursors.at(-1), order: this.byAge ? 'oldest' : '' };
    await Promise.all([this.page.update(request('v1/mailboxes', { query, signal: this.signal })), this.letters?.read()]);
    if (this.page.value?.waiting) {
      await this.owners.update(request('v1/things', { query: { ns: this.ns, waiting: true, limit: PAGE_SIZE }, signal: this.signal }));
    }
    redraw();
  }

  /** @param {string} id of the mailbox to open, or '' for none */
  select(id) {
    this.letters = id ? new Letters(id, this.ns, this.signal, () => this.read()) : null;
  }

  /**
   * toggle opens or closes a mailbox. It passes by the router, so that the list stays in place.
   * @param {string} id
   */
  toggle(id) {
    const opens = id !== this.letters?.id;
    this.select(opens ? id : '');
    history.replaceState(null, '', href('mail', this.letters?.id, this.ns, this.params));
    redrawAndFocus(opens ? '.letters h2' : `.mailboxes [data-id="${CSS.escape(id)}"] a`);
    this.letters?.read().then(redraw);
  }

  render() {
    if (!may('msg:count')) return forbiddenView('This token may not see mail', 'service, gateway, operator or admin');
    const { value: page, error } = this.page;
    if (!page) return waitingView('Mail', error);
    const { letters } = this;
    if (!page.totals.pending && !page.totals.dead && !letters) {
      return [page.waiting ? viewHead(mailTitle(page, true), OWNERS_LEAD) : noMailView(), outdatedNote(error), this.renderOwners(page)];
    }
    const { mailboxes, totals } = page;
    const { byAge } = this;
    const complete = byAge && mailboxes.length >= totals.mailboxes;
    const close = () => letters && this.toggle(letters.id);
    return html`${viewHead(mailTitle(page, complete), [...mailLead(mailboxes, totals.dead, byAge), totals.pending ? ownersLead(page) : nothing])} ${outdatedNote(error)}
      <div class="mail-columns" @keydown=${(/** @type {KeyboardEvent} */ press) => press.key === 'Escape' && close()}>
        <div>${mailboxes.length ? this.renderTable(mailboxes) : nothing} ${complete ? nothing : this.renderPager(page)}</div>
        ${letters?.render(close)}
      </div>
      ${this.renderOwners(page)}`;
  }

  /** @param {MailboxPage} page */
  renderOwners({ waiting = 0 }) {
    const { value, error } = this.owners;
    if (!waiting || !value) return waiting ? outdatedNote(error) : nothing;

    const { things, next_cursor: more } = value;
    const unlisted = things.reduce((left, owner) => left - (owner.waiting ?? 0), waiting);
    const columns = { Waiting: (/** @type {import('./thing.js').Thing} */ owner) => formatNumber(owner.waiting ?? 0) };
    return html`<section class="mail-owners" aria-label="Owners">
      <h2>People and devices with mail</h2>
      ${thingList(things, { label: 'People and devices with mail', columns })} ${outdatedNote(error)}
      ${more ? html`<p class="list-empty soft">There may be more under <a href=${href('owners')}>Presence</a>.</p>` : nothing}
      ${!more && unlisted > 0 ? html`<p class="list-empty soft">${formatCount(unlisted, 'message is', 'messages are')} for owners that have not been seen.</p>` : nothing}
    </section>`;
  }

  /** @param {Mailbox[]} mailboxes */
  renderTable(mailboxes) {
    const span = SPANS_MS.find((ms) => mailboxes.every((mailbox) => mailbox.oldest_age_ms <= ms)) ?? Math.max(...SPANS_MS);
    const percentOf = (/** @type {number} */ age) => 100 - Math.min(1, age / span) * (100 - LABEL_ROOM);
    const ticks = timeTicks(now() - span, now(), 5)
      .map((time) => ({ time, x: percentOf(now() - time) }))
      .filter(({ x }) => x < 90);
    const hasLines = contentWidth() >= 740;
    const axis = html`<span class="visually-hidden">Oldest</span>
      <svg height="18" aria-hidden="true">
        ${ticks.map(({ time, x }) => svg`<text x="${x}%" y="13" text-anchor="middle">${formatMinute(time)}</text>`)}
        <text x="100%" y="13" text-anchor="end">now</text>
      </svg>`;
    const row = (/** @type {Mailbox} */ mailbox) => {
      const age = mailbox.pending ? formatDuration(mailbox.oldest_age_ms) : '';
      return this.renderRow(mailbox, hasLines ? waitingLine(mailbox.pending, age, percentOf(mailbox.oldest_age_ms), ticks) : age);
    };
    return html`<table class="mailboxes" aria-label="Mailboxes">
      <thead>
        <tr>
          <th scope="col">Mailbox</th>
          <th scope="col">Waiting</th>
          <th scope="col">${hasLines ? axis : 'Oldest'}</th>
          <th scope="col">${isPhone() ? 'Dead' : 'Dead letters'}</th>
        </tr>
      </thead>
      <tbody>${repeat(mailboxes, (/** @type {Mailbox} */ mailbox) => mailbox.id, row)}</tbody>
    </table>`;
  }

  /**
   * @param {Mailbox} mailbox
   * @param {unknown} oldest
   */
  renderRow({ id, pending, dead, lease_state: state }, oldest) {
    const isOpen = id === this.letters?.id;
    const toggle = (/** @type {MouseEvent} */ click) => {
      if (click.ctrlKey || click.metaKey || click.shiftKey) return;
      click.preventDefault();
      this.toggle(id);
    };
    return html`<tr class=${isOpen ? 'chosen' : ''} data-id=${id} @click=${toggle}>
      <th scope="row">
        ${stateIcon(state)}<a href=${href('mail', id, this.ns, this.params)} aria-expanded=${isOpen}>${id}</a>
        <span class="visually-hidden">${state ?? 'not seen'}</span>
      </th>
      <td><b>${formatNumber(pending)}</b></td>
      <td>${oldest}</td>
      <td>${dead ? html`<b class="end">${formatNumber(dead)}</b>` : html`<span class="soft">0</span>`}</td>
    </tr>`;
  }

  /** @param {MailboxPage} page */
  renderPager({ next_cursor: next, totals }) {
    const { byAge, cursors } = this;
    /** @type {(label: string, order: string, path?: string[]) => unknown} */
    const link = (label, order, path = []) => html`<a class="button" href=${withParams({ order, cursors: path.join(' ') })}>${label}</a>`;
    const all = formatCount(totals.mailboxes, 'mailbox', 'mailboxes');
    return html`<div class="actions view-actions">
      ${byAge ? link('List all by id', 'id') : link('Oldest first', '')}
      ${cursors.length ? link('Previous', 'id', cursors.slice(0, -1)) : nothing}
      ${next ? link('Next', 'id', [...cursors, next]) : nothing}
      <span class="note">${byAge ? `The ${PAGE_SIZE} of ${all} whose mail has waited longest.` : `${all} by id, page ${cursors.length + 1}.`}</span>
    </div>`;
  }
}

/**
 * waitingLine begins when the oldest message came, and is thicker the more messages wait.
 * @param {number} pending
 * @param {string} age
 * @param {number} x in percent
 * @param {{x: number}[]} ticks
 */
function waitingLine(pending, age, x, ticks) {
  const half = Math.min(10, Math.round(2 + 2 * Math.log10(pending || 1)));
  const line = svg`<rect class="fill-past" x="${x}%" width="${100 - x}%" y=${22 - half} height=${2 * half}/>
    <rect class="fill-ink" x="${x}%" width="2" y=${19 - half} height=${2 * half + 6}/>
    <text x="${x}%" dx="-8" y="27" text-anchor="end">${age}</text>`;
  return html`<svg height="43" role="img" aria-label=${age || 'none'}>
    ${ticks.map((tick) => svg`<rect class="fill-grid" x="${tick.x}%" width="1" height="43"/>`)} ${pending ? line : nothing}
  </svg>`;
}

/**
 * @param {MailboxPage} page
 * @param {boolean} complete whether the page has all mailboxes
 */
function mailTitle({ totals, mailboxes, waiting: forOwners }, complete) {
  if (!totals.pending) return forOwners ? `${formatCount(forOwners, 'message waits', 'messages wait')} for people or devices` : noMailTitle();
  const waiting = formatCount(totals.pending, 'message waits', 'messages wait');
  // The total also counts mailboxes that have only dead letters.
  if (!complete && totals.dead) return waiting;
  const count = complete ? mailboxes.filter((mailbox) => mailbox.pending).length : totals.mailboxes;
  return `${waiting} in ${formatCount(count, 'mailbox', 'mailboxes')}`;
}

/**
 * @param {Mailbox[]} mailboxes
 * @param {number} dead
 * @param {boolean} byAge whether the first mailbox has the oldest message
 */
function mailLead(mailboxes, dead, byAge) {
  const sentences = [];
  const oldest = mailboxes[0];
  if (byAge && oldest?.pending) {
    const gone = ['expired', 'left', 'failed', 'evicted'].includes(oldest.lease_state ?? '') ? ', which is gone' : '';
    sentences.push(html`The oldest has waited ${formatDuration(oldest.oldest_age_ms)} for
      <a href=${href('lease', oldest.id)}>${oldest.id}</a>${gone}. `);
  }
  if (dead) {
    const first = mailboxes.find((mailbox) => mailbox.dead);
    const count = formatCount(dead, 'dead letter');
    sentences.push(html`${first ? html`<a href=${href('mail', first.id)}>${count}</a>` : count} ${dead === 1 ? 'is' : 'are'} not retried.`);
  }
  return sentences;
}

/** @param {MailboxPage} page */
function ownersLead({ waiting }) {
  return waiting ? ` ${formatCount(waiting, 'message to an owner waits', 'messages to owners wait')} for a device to acknowledge.` : '';
}

/** A token that is bound to some ids sees neither the other mailboxes nor the messages to owners. */
function noMailTitle() {
  if (currentTrouble()) return 'No waiting message is known';
  return may('msg:count', '*') ? 'No message waits' : 'The mailboxes of this token are empty';
}

function noMailView() {
  return html`${viewHead(noMailTitle(), 'Each id has a mailbox. A message waits there until it is acknowledged, also while its reader is gone.')}
    <div class="snippets">
      ${snippet('Send one', 'It appears here within seconds.', rollcallCommand(`send hello '{"invoice":12}'`), 'primary')}
      ${snippet('Receive it', 'The acknowledgement takes it out of the mailbox.', rollcallCommand('recv hello --ack'))}
    </div>
    ${credentialsNote()}`;
}
