// Draining and evicting an instance, after a confirmation.

import { asApiError, request } from './api.js';
import { endDrain, readDrains } from './drains.js';
import { mayAct } from './incident-actions.js';
import { Modal } from './modal.js';
import { may, store } from './store.js';
import { announce, html, nothing, redrawAndFocus, render } from './ui.js';
import { isWatcher, plainName } from './watched.js';
import { formatDuration, isLive, quote } from './words.js';

/** @import { Lease } from './wire.js' */
/** @typedef {{id: string, epoch: number, state: string, service: string}} Target */
/** @typedef {{name: string, holds: boolean}} Contention */
/** @typedef {keyof typeof ACTIONS} Action */

const ACTIONS = {
  drain: { button: 'Drain…', verb: 'Drain', done: 'is draining' },
  undo: { button: 'Put back in service…', verb: 'Put back', done: 'is back in service' },
  evict: { button: 'Evict…', verb: 'Evict', done: 'was evicted' },
};

/**
 * Returns the buttons for what the token may do to an instance in its state.
 * @param {Target} instance whose state is "critical" if a check keeps it draining
 */
export function leaseActions(instance) {
  const { id, state } = instance;
  const mayDrain = may('lease:drain', id) || may('lease:renew', id);
  /** @type {Action[]} */
  const actions = [];
  if (mayDrain && state === 'alive' && !isWatcher(instance)) actions.push('drain');
  if ((mayDrain || mayAct()) && state === 'draining') actions.push('undo');
  if (may('lease:evict', id) && isLive(instance)) actions.push('evict');
  const offered = actions.filter((action) => !store.blocked?.has(ACTIONS[action].button));
  if (offered.length === 0) return nothing;
  return html`<div class="actions lease-actions">${offered.map((action) => html`
    <button type="button" aria-haspopup="dialog" @click=${() => new Confirmation(action, instance).open()}>${ACTIONS[action].button}</button>`)}
  </div>`;
}

/**
 * Returns the lock that a lease holds or waits for, or null. The id up to its last colon is the lock's key.
 * @param {{ns: string, id: string, epoch: number}} lease
 * @param {AbortSignal} signal
 * @returns {Promise<Contention | null>}
 */
export async function readContention({ ns, id, epoch }, signal) {
  const name = /^(.{1,90}):[^:]*$/.exec(id)?.[1];
  if (!name || name === '.' || name === '..') return null;
  /** @type {{lock_name?: string, holders: Lease[], waiters: Lease[]}} */
  const lock = await request(`v1/locks/${encodeURIComponent(name)}`, { query: { ns, limit: 1000 }, signal });
  const holds = lock.holders.some((holder) => holder.epoch === epoch);
  return holds || lock.waiters.some((waiter) => waiter.epoch === epoch) ? { name: lock.lock_name ?? name, holds } : null;
}

/** Confirmation is a modal dialog about one epoch of an id. It never acts on another. */
class Confirmation extends Modal {
  /** @type {string[] | null} What the action does to others; null until the node has told. */
  warnings = null;
  /** Is set if an operator keeps the drain that is to end. */
  kept = false;

  /**
   * @param {Action} action
   * @param {Target} target
   */
  constructor(action, target) {
    super(ACTIONS[action].button);
    this.action = action;
    this.target = { ...target };
    this.path = `v1/leases/${encodeURIComponent(target.id)}`;
  }

  async open() {
    this.show();
    try {
      const lease = await this.readSameLease();
      if (lease) this.warnings = await this.readWarnings(lease);
    } catch (error) {
      this.warnings = [];
      this.fail(asApiError(error), 'This page cannot tell what else depends on it.');
    }
    this.draw();
  }

  /** Returns the lease, or null after noting that it is not the one that the user chose. */
  async readSameLease() {
    const { id, epoch } = this.target;
    /** @type {Lease} */
    const lease = await request(this.path, { query: { ns: this.ns, consistency: 'linearizable' }, signal: this.lifetime.signal });
    if (lease.epoch === epoch && !lease.certificate) return lease;
    this.obsolete = true;
    this.problem = lease.certificate
      ? `Nothing was changed: the lease of ${id} has already ended.`
      : `Nothing was changed: ${id} has registered again, with epoch ${lease.epoch} instead of ${epoch}. Look at the new lease first.`;
    return null;
  }

  /** @param {Lease} lease */
  async readWarnings(lease) {
    if (this.action === 'undo') return this.readKeptDrain();
    const { id, service } = lease;
    const { signal } = this.lifetime;
    /** @type {(filter: object) => Promise<{alive: Lease[]}>} */
    const list = (filter) => request('v1/alive', { query: { ns: this.ns, fields: 'id', limit: 2, ...filter }, signal });
    const evicts = this.action === 'evict';
    const [peers, children, lock] = await Promise.all([
      service ? list({ service, state: 'alive' }) : null,
      evicts ? list({ parent: id }) : null,
      readContention(lease, signal),
    ]);
    const warnings = [];
    const role = isWatcher(lease) ? 'watcher' : 'instance';
    if (peers?.alive.length === 1 && peers.alive[0].id === id) warnings.push(`It is the last healthy ${role} of ${plainName(service)}.`);
    if (children?.alive.length) warnings.push('Its children end with it.');
    if (lock && !evicts) warnings.push(`It keeps its place at the lock ${lock.name}.`);
    else if (lock?.holds) {
      warnings.push(`It holds the lock ${lock.name}. Its slot stays blocked for about its TTL of ${formatDuration(lease.ttl_ms)}, until it must have stopped.`);
    } else if (lock) warnings.push(`It loses its place in the queue of the lock ${lock.name}.`);
    return warnings;
  }

  async readKeptDrain() {
    const drain = (await readDrains(this.ns, this.lifetime.signal)).find(({ id }) => id === this.target.id);
    if (!drain) return [];

    this.kept = true;
    this.label = 'End drain…'; // A proxy that blocks this may still allow the end of a plain drain.
    const words = `its kept drain${drain.author ? `, set by ${quote(drain.author)}` : ''}${drain.reason ? `: ${quote(drain.reason)}` : ''}`;
    if (mayAct()) return [`This ends ${words}.`];

    this.obsolete = true;
    return [`Only an operator of all ids may end ${words}.`];
  }

  async confirm() {
    if (this.sending || !this.warnings) return;
    this.sending = true;
    this.problem = '';
    this.draw();
    try {
      // An eviction takes no epoch, so only this check keeps it from ending a newer lease.
      if (await this.readSameLease()) await this.send();
    } catch (error) {
      this.fail(asApiError(error));
    }
    this.sending = false;
    this.draw();
  }

  async send() {
    const { action, ns, target: { id, epoch } } = this;
    const ended = await (this.kept ? endDrain(ns, id) : request(this.path, action === 'evict'
      ? { method: 'DELETE', query: { ns, evict: true } }
      : { method: 'PATCH', query: { ns }, body: { epoch, state: action === 'drain' ? 'draining' : 'alive' } }));
    if (action === 'evict' && ended.epoch !== epoch) {
      this.obsolete = true;
      this.problem = `${id} registered again at that very moment, so its new lease, with epoch ${ended.epoch}, was evicted.`;
      return;
    }
    this.dialog.close();
    announce(`${id} ${ACTIONS[action].done}.`);
    if (action === 'evict') redrawAndFocus('main'); // Its buttons go away.
  }

  draw() {
    const { action, warnings, obsolete, target: { id, service } } = this;
    const { verb } = ACTIONS[action];
    const effect = {
      drain: 'It keeps running and keeps its lease, but DNS and clients that pick alive instances skip it. You can put it back. ' +
        'If it restarts, it is back in service; rollcall drain --keep prevents that.',
      undo: 'It is up again, and clients send it new work.',
      evict: 'Its lease ends at once, which counts as a death. This does not stop its program, which may register again. ' +
        'A drain keeps work away while this lease lasts; to keep it away for good, stop the program.',
    }[action];
    render(html`<h2 id="confirmation-title">${verb} ${id}?</h2>
      <p class="soft">Namespace <b>${this.ns}</b>${service ? html`, service <b>${plainName(service)}</b>` : nothing}</p>
      <p>${effect}</p>
      <div role="status">
        ${warnings?.map((warning) => html`<p><b>${warning}</b></p>`) ?? (obsolete ? nothing : html`<p class="soft">Checking what depends on it…</p>`)}
      </div>
      <p class="end" role="alert">${this.problem || nothing}</p>
      <div class="actions">
        <button type="button" autofocus @click=${() => this.dialog.close()}>${obsolete ? 'Close' : 'Cancel'}</button>
        ${obsolete ? nothing : html`<button type="button" class="primary ${action}" aria-disabled=${this.sending || !warnings}
          @click=${() => this.confirm()}>${verb}</button>`}
      </div>`, this.dialog);
  }
}
