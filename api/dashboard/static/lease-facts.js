// What is known of a lease, or was when it ended, as lists of facts.

import { now } from './api.js';
import { waitWords } from './owner-mail.js';
import { sampleStrip } from './parts.js';
import { href } from './router.js';
import { hostAndPort } from './snippets.js';
import { may } from './store.js';
import { thingHref } from './things.js';
import { html, nothing } from './ui.js';
import { plainName } from './watched.js';
import { formatCount, formatDuration, formatMoment, formatNumber, formatPercent } from './words.js';

/** @import { Contention } from './actions.js' */
/** @import { Mailbox } from './mail.js' */
/** @import { Thing } from './thing.js' */
/** @import { Certificate, Lease } from './wire.js' */

/**
 * @param {Lease} lease
 * @param {object} seen
 * @param {boolean} seen.current whether the lease was read just now
 * @param {number[]} seen.intervals the times between heartbeats
 * @param {Contention | null} seen.lock
 * @param {Mailbox | null} seen.mailbox
 * @param {Thing | null | undefined} seen.thing that the lease stands for
 */
export function leaseFacts(lease, { current, intervals, lock, mailbox, thing }) {
  const { certificate, service } = lease;
  const { address, port, tags, meta, owner, parent } = certificate ?? lease;
  const entries = Object.entries(meta ?? {});
  return html`<dl class="facts">
      ${fact('Address', hostAndPort({ address, port }))}
      ${fact('Service', service && html`<a href=${href('service', service)}>${plainName(service)}</a>`)}
      ${fact('Job', (certificate ?? lease).pinged && html`<a href=${href('jobs', lease.id)}>Schedule and runs</a>`)}
      ${fact('Tags', tags?.length && tags.map((tag) => html`<span class="lease-tag">${tag}</span> `))}
      ${fact('Owner', owner && html`<a href=${href('owners', owner)}>${owner}</a>`)}
      ${fact('Owner’s status', lease.status)}
      ${fact('Device', lease.idle && 'idle')}
      ${fact('Parent', parent && html`<a href=${href('lease', parent.id)}>${parent.id}</a>`)}
      ${fact('Lock', lock && html`${lock.holds ? 'holds' : 'waits for'} <a href=${href('locks', lock.name)}>${lock.name}</a>`)}
      ${certificate ? goneFacts(certificate) : livingFacts(lease, current, intervals)}
      ${owner ? fact('Mail', thing && ownerMailLink(thing)) : fact('Mailbox', mailbox ? mailboxWords(mailbox) : !may('msg:count', lease.id) && 'hidden')}
    </dl>
    ${entries.length ? metaBox(entries) : nothing}`;
}

/**
 * metaBox has a heading, a frame and a typeface of its own, because the holder chooses the keys.
 * @param {[string, string][]} entries
 */
function metaBox(entries) {
  return html`<section class="meta" aria-labelledby="meta-title">
    <h3 id="meta-title">Meta <span class="note">as its holder wrote it</span></h3>
    <ul>${entries.map(([key, value]) => html`<li><code>${JSON.stringify(key)}: ${JSON.stringify(value)}</code></li>`)}</ul>
  </section>`;
}

/**
 * fact is a row of the list of facts, or nothing without a value.
 * @param {string} name
 * @param {unknown} value
 */
export function fact(name, value) {
  return value ? html`<div><dt>${name}</dt><dd>${value}</dd></div>` : nothing;
}

/**
 * @param {Lease} lease
 * @param {boolean} current
 * @param {number[]} intervals
 */
function livingFacts(lease, current, intervals) {
  const { rtt_ms: rtt, ttl_ms: ttl, expires_in_ms: remaining } = lease;
  const runsDown = current && remaining > 0;
  const epoch = fact('Epoch', `${lease.epoch}, since ${formatMoment(lease.granted_at, now())}`);
  if (lease.pinged) {
    return [fact('Last ping', formatMoment(lease.renewed_at, now())), fact('TTL', formatDuration(ttl)), epoch];
  }
  const renewed = runsDown ? `${formatDuration(ttl - remaining)} ago` : `at ${formatMoment(lease.renewed_at, now())}`;
  return [
    fact('Last renewed', lease.renewals ? `${renewed}, ${formatCount(lease.renewals, 'time')} in all` : 'never'),
    fact('TTL', formatDuration(ttl) + (runsDown ? `, of which ${formatDuration(remaining)} are left` : '')),
    fact('Interval', lease.renewals && intervalFigure(lease, intervals)),
    fact('Left out', lease.missed && `${formatCount(lease.missed, 'heartbeat')} of ${formatNumber(lease.seq)}`),
    fact('Round trip', rtt && `${rtt.mean.toFixed(1)} ms, 95 % within ${rtt.p95.toFixed(1)} ms`),
    epoch,
  ];
}

/**
 * intervalFigure compares the time between heartbeats with the TTL.
 * @param {Lease} lease
 * @param {number[]} intervals
 */
function intervalFigure(lease, intervals) {
  const mean = Math.max(0, Date.parse(lease.renewed_at) - Date.parse(lease.granted_at)) / lease.renewals;
  const alarm = lease.ttl_ms / 2;
  const summary = intervals.length
    ? `At most ${formatDuration(Math.max(...intervals))} while you watched.`
    : 'Each heartbeat adds a column.';
  return html`${formatDuration(mean)} on average, ${formatPercent(mean, lease.ttl_ms, 0)} of the TTL
    ${sampleStrip(intervals, { rule: lease.ttl_ms, ruleLabel: 'TTL', alarm, description: 'The times between heartbeats, against the TTL' })}
    <p class="note">${summary}</p>
    ${mean > alarm ? html`<p class="end">One lost heartbeat ends this lease. Renew it every ${formatDuration(lease.ttl_ms / 3)}.</p>` : nothing}`;
}

/**
 * goneFacts leaves out what certificateSentence says.
 * @param {Certificate} certificate
 */
function goneFacts(certificate) {
  const { pinged, last_seq, check } = certificate;
  const renewedAt = formatMoment(certificate.last_renewed_at ?? Date.parse(certificate.at) - certificate.last_renewal_age_ms, now());
  return [
    fact('Check', check && html`was ${check.status}${checkOutput(check)}`),
    pinged ? fact('Last ping', renewedAt) : fact('Last renewed', last_seq ? `at ${renewedAt}, with seq ${formatNumber(last_seq)}` : 'never'),
    fact('TTL', formatDuration(certificate.ttl_ms)),
    fact('Left out', certificate.missed && formatCount(certificate.missed, 'heartbeat')),
    fact('Epoch', certificate.epoch),
  ];
}

/** @param {{output?: string}} check */
export function checkOutput({ output }) {
  return output ? html`<pre class="check-output">${output}</pre>` : nothing;
}

/**
 * Mail to an owner waits outside the mailbox of its lease, so only the owner's page has all of it.
 * @param {Thing} owner
 */
function ownerMailLink(owner) {
  const words = owner.waiting ? `${waitWords(owner.waiting)} for ${owner.name}` : `See the page of ${owner.name}`;
  return html`<a href=${thingHref(owner)}>${words}</a>`;
}

/** @param {Mailbox} mailbox */
function mailboxWords({ id, pending, dead, oldest_age_ms: age }) {
  if (!pending && !dead) return 'No message waits.';
  return [
    pending ? html`<a href=${href('mail', id)}>${formatNumber(pending)} waiting</a>, the oldest for ${formatDuration(age)}` : '',
    pending && dead ? '; ' : '',
    dead ? html`<a href=${href('mail', id)}>${formatCount(dead, 'dead letter')}</a>` : '',
  ];
}
