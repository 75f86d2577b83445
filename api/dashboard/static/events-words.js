// Events in the few words that fit into a row. The page of a lease has the whole explanation.

import { html } from './ui.js';
import { causeName, endOf, formatDuration, isDeath, quote, shortHoldReason } from './words.js';

/** @import { Certificate, LeaseEvent } from './wire.js' */

/** Stands for the leases without a service in the address of the events. No service can have this name. */
export const NO_SERVICE = '(none)';

/**
 * Returns the type of an event, or "failed" or "critical", which are fields of other types.
 * @param {LeaseEvent} event
 */
export function eventKind({ type, certificate, lease }) {
  if (type === 'left' && certificate?.failed) return 'failed';
  return (type === 'draining' || type === 'updated') && lease?.check ? 'critical' : type;
}

/**
 * Tells whether an event is about a flag of a person, such as "typing".
 * @param {LeaseEvent} event
 */
export function isFlag({ lease, certificate }) {
  const { owner, parent, tags } = lease ?? certificate ?? {};
  return Boolean(owner && parent && tags?.some((tag) => tag.startsWith('flag:')));
}

/**
 * Returns the name by which the user knows the lease of an event. The ids of tabs, agents and contenders are made by programs.
 * @param {LeaseEvent} event
 */
export function eventName({ id, lease, certificate }) {
  const { owner, contends, meta } = lease ?? certificate ?? {};
  if (owner) return owner;
  if (contends) return `contender for ${meta?.lock_name ?? id.slice(0, id.lastIndexOf(':'))}`;
  return id.replace(/^agent:(?=.)/, 'agent of ');
}

/** @param {LeaseEvent} event */
export function isOfInstance(event) {
  const { owner, pinged } = event.lease ?? event.certificate ?? {};
  return !owner && !pinged && eventName(event) === event.id;
}

/**
 * What follows an id, for each kind of event that is no death.
 * @type {Record<string, string>}
 */
export const VERBS = {
  registered: 'registered',
  updated: 'changed',
  draining: 'began to drain',
  critical: 'became unhealthy',
  held: 'held past the TTL',
  released: 'heard again',
  left: 'left',
  replaced: 'registered again',
};

/** @param {Certificate} certificate */
function endWords(certificate) {
  const { cause, failed, reason, evicted_by: tokenId, last_seq: seq, pinged, parent } = certificate;
  const colour = isDeath(endOf(certificate)) ? 'end' : '';
  if (certificate.with_parent) return html`<b class=${colour}>ended with its parent</b> ${parent?.id}`;
  if (failed) return html`<b class="end">failed</b>${reason ? `: ${quote(reason)}` : ', and gave no reason'}`;
  if (cause === 'evicted') return html`<b class="end">was evicted</b> ${tokenId ? `with token ${tokenId}` : 'by an operator'}`;
  if (cause === 'left' && pinged) return html`<b>was paused or retired</b>`;
  if (cause !== 'expired') return html`<b>${VERBS[cause] ?? cause}</b>${cause === 'left' ? ' by itself' : ''}`;
  const silence = pinged ? 'no ping for' : seq ? 'no heartbeat for' : 'never renewed in';
  return html`<b class="end">${causeName(cause, pinged)}</b>: ${silence} ${formatDuration(certificate.last_renewal_age_ms)}, with a TTL of ${formatDuration(certificate.ttl_ms)}`;
}

/** @param {LeaseEvent} event */
export function eventWords(event) {
  const { certificate, lease } = event;
  const kind = eventKind(event);
  if (kind === 'replaced') return html`<b>${VERBS[kind]}</b>, replacing its earlier lease`;
  if (certificate && !lease) return endWords(certificate);
  if (kind === 'critical') return html`<b class="end">${VERBS[kind]}</b>${lease?.check?.output ? `: ${quote(lease.check.output)}` : ''}`;
  if (kind === 'held') return html`<b class="held">${VERBS[kind]}</b>${lease?.held_reason ? `: ${shortHoldReason(lease.held_reason)}` : ''}`;
  return html`<b>${VERBS[kind] ?? kind}</b>${kind === 'updated' && lease ? `, and is ${lease.state}` : ''}`;
}
