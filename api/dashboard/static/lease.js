// The view of one id: its lease, its past, and how other programs find it.

import { now, poll, request } from './api.js';
import { chooseDemoClient } from './demo.js';
import { certificateDetails, eventList, lifeLength, livesLine, livesOf } from './lives.js';
import { Reading, addSample, errorSentence, outdatedNote, sampleStrip, stateShape, viewHead, waitingView } from './parts.js';
import { href } from './router.js';
import { spanPicker } from './shell.js';
import { hostAndPort, lookupSnippets } from './snippets.js';
import { may, onEvent, stateOf, store, unknownSince } from './store.js';
import { html, nothing, redraw, reducedMotion, svg } from './ui.js';
import { whyNote } from './why.js';
import { formatCount, formatDuration, formatMoment, formatNumber, formatTime, joinWords, shortHoldReason, spanWords } from './words.js';

/** @typedef {import('./wire.js').Lease} Lease */
/** @typedef {import('./lives.js').Life} Life */
/** @typedef {import('./lives.js').LivingState | 'silent' | 'unknown'} ShownState */

/** How many of the newest events are read, and how many more each click lists. */
const MAX_EVENTS = 200;
const EVENTS_PER_STEP = 12;

/** How long the view waits before it asks again for an unknown id of which no event came. */
const UNKNOWN_RETRY_MS = 30_000;

/**
 * openLease opens the view of an id.
 * @param {import('./router.js').Route} route
 * @param {AbortSignal} signal
 */
export function openLease({ id, ns }, signal) {
  const view = new LeaseView(id, ns, signal);
  chooseDemoClient(id);
  poll(signal, 1000, () => view.readLease());
  poll(signal, 5000, () => view.readMailbox());
  onEvent(signal, (event) => {
    if (event.id === id) view.retryAt = 0;
  });
  return () => view.render();
}

class LeaseView {
  /** @type {Reading<Lease>} */
  lease = new Reading();
  /** @type {Reading<{events: import('./wire.js').LeaseEvent[], next_cursor?: string}>} */
  history = new Reading();
  /** @type {Reading<import('./mail.js').Mailbox>} */
  mailbox = new Reading();
  /** @type {number[]} The times between heartbeats, as far as this view saw them. */
  intervals = [];
  /** @type {number | null} The revision of the open event; null until the user chooses. */
  opened = null;
  listed = EVENTS_PER_STEP;
  /** The lease's revision when the history was read. Renewals do not change it. */
  historyRevision = 0;
  readAt = 0;
  retryAt = 0;

  /**
   * @param {string} id
   * @param {string} ns
   * @param {AbortSignal} signal
   */
  constructor(id, ns, signal) {
    this.id = id;
    this.ns = ns;
    this.signal = signal;
  }

  async readLease() {
    if (now() < this.retryAt && !stateOf(this.id)) return;
    const { ns, signal } = this;
    const path = `v1/leases/${encodeURIComponent(this.id)}`;
    const before = this.lease.value;
    const lease = await this.lease.update(request(path, { query: { ns }, signal }));
    if ([400, 404].includes(this.lease.error?.status ?? 0)) this.retryAt = now() + UNKNOWN_RETRY_MS;
    if (!lease) return;
    this.readAt = now();
    if (before?.epoch !== lease.epoch) this.intervals = [];
    else if (lease.renewals > before.renewals) {
      const elapsed = Date.parse(lease.renewed_at) - Date.parse(before.renewed_at);
      addSample(this.intervals, elapsed / (lease.renewals - before.renewals));
    }
    if (lease.revision === this.historyRevision) return;
    const query = { ns, limit: MAX_EVENTS, min_revision: lease.revision };
    if (await this.history.update(request(`${path}/history`, { query, signal }))) this.historyRevision = lease.revision;
  }

  async readMailbox() {
    if (!may('msg:count', this.id) || this.lease.error) return;
    await this.mailbox.update(request(`v1/mailboxes/${encodeURIComponent(this.id)}`, { query: { ns: this.ns }, signal: this.signal }));
  }

  render() {
    const { value: lease, error } = this.lease;
    if (error?.status === 404) return notFoundView(this.id, this.ns);
    if (!lease) return waitingView(this.id, error);
    const lives = livesOf(this.history.value?.events ?? [], lease);
    const unknownFrom = unknownSince() ?? (error ? this.readAt : null);
    const left = Math.max(0, Math.min(1, lease.expires_in_ms / lease.ttl_ms));
    const state = unknownFrom === null ? shownState(lease, left) : 'unknown';
    const truncated = !this.history.value || Boolean(this.history.value.next_cursor);
    return html`<p class="crumbs soft"><a href=${href('alive')}>Alive</a> / ${lease.service || 'no service'}</p>
      ${lease.certificate ? goneHead(lease.certificate, lives, state) : livingHead(lease, state, left, lives)} ${outdatedNote(error)}
      <div class="lease-lives">
        ${spanPicker()} ${livesLine(lives, { state: lease.certificate ? null : state, left, unknownFrom, truncated })}
      </div>
      <div class="lease-columns">
        <section><h2>What happened</h2>${this.renderHistory(lease, lives)}</section>
        <section>
          <h2>${lease.certificate || state === 'unknown' ? 'Last known' : 'Now'}</h2>
          <dl class="facts">
            ${lease.certificate ? goneFacts(lease.certificate) : livingFacts(lease, state, this.intervals)}
            ${fact('Mailbox', this.mailbox.value && mailboxWords(this.mailbox.value))}
          </dl>
        </section>
      </div>
      <div class="lookups">${lookupSnippets(lease)}</div>`;
  }

  /**
   * @param {Lease} lease
   * @param {Life[]} lives
   */
  renderHistory(lease, lives) {
    const { value: page, error } = this.history;
    if (!page) return html`<p class="soft">${error ? errorSentence(error) : 'Loading…'}</p>`;
    if (page.events.length === 0) return html`<p class="soft">Its events are no longer kept.</p>`;
    // The last end of an id that is gone stands in the head already.
    const lastDeath = lease.certificate ? undefined : page.events.find((event) => event.type === 'expired');
    const open = (/** @type {number} */ revision) => {
      this.opened = revision;
      redraw();
    };
    const listMore = () => {
      this.listed += EVENTS_PER_STEP;
      redraw();
    };
    const older = page.next_cursor ? html`<p class="note"><code>rollcall history</code> lists the older events.</p>` : nothing;
    return html`${eventList(page.events.slice(0, this.listed), lives, this.opened ?? lastDeath?.revision ?? 0, open)}
    ${page.events.length > this.listed ? html`<button @click=${listMore}>Show older events</button>` : older}`;
  }
}

/**
 * @param {string} id
 * @param {string} ns
 */
function notFoundView(id, ns) {
  if (unknownSince() !== null) return viewHead(`This page does not know ${id}`, 'It may have registered since the page was last up to date.');
  return viewHead(
    `Nobody is called ${id}`,
    html`The cluster remembers no earlier lease of it, either, in the namespace ${ns}. It appears here when it
      <a href=${href('connect')}>registers</a>.`,
  );
}

/**
 * @param {Lease} lease
 * @param {number} left
 */
function shownState(lease, left) {
  return /** @type {ShownState} */ (lease.state !== 'held' && left < 0.5 ? 'silent' : lease.state);
}

/**
 * @param {Lease} lease
 * @param {ShownState} state
 * @param {number} left
 * @param {Life[]} lives
 */
function livingHead(lease, state, left, lives) {
  let title = `${lease.id} is ${state}`;
  if (state === 'unknown') title = `${lease.id} was ${lease.state} when last seen`;
  if (state === 'alive' && lease.flapping) title += ', but it comes and goes';
  const flaps = flapSentences(lives);
  return html`<div class="lease-head">
    ${countdown(lease, state, left)}
    <h1>${title}</h1>
    <p class="lead">${state === 'alive' && flaps ? '' : stateSentence(lease, state)} ${flaps}</p>
  </div>`;
}

/**
 * @param {import('./wire.js').Certificate} certificate
 * @param {Life[]} lives
 * @param {ShownState} state
 */
function goneHead(certificate, lives, state) {
  /** @type {Record<string, string>} */
  const verbs = { expired: 'went silent', left: 'has left', evicted: 'was evicted' };
  const gone = formatDuration(Math.max(0, now() - Date.parse(certificate.at)));
  const length = lifeLength(lives.at(-1));
  const absence = state === 'unknown'
    ? 'This page cannot tell whether it has come back.'
    : `It has been gone for ${gone}${length && `, after a life of ${length}`}.`;
  return html`<div class="gone-head">
    <h1>${certificate.id} ${verbs[certificate.cause] ?? 'is gone'}</h1>
    <p class="lead">${absence} ${flapSentences(lives, 'Before that it')}</p>
    <div class="opened">${certificateDetails(certificate)}${whyNote(certificate)}</div>
  </div>`;
}

/**
 * @param {Lease} lease
 * @param {ShownState} state
 */
function stateSentence(lease, state) {
  switch (state) {
    case 'unknown':
      return 'This page cannot tell whether it still is.';
    case 'held':
      return `It is past its TTL, but its lease does not expire yet: ${shortHoldReason(lease.held_reason ?? 'many fell silent at once')}.`;
    case 'silent':
      return lease.expires_in_ms > 0
        ? `Its lease expires in ${formatDuration(lease.expires_in_ms)} unless a heartbeat comes.`
        : 'Its TTL is over, and the leader has yet to decide.';
    case 'draining':
      return 'It still renews its lease, but wants no new work.';
    default:
      return `Each heartbeat fills the ring. After ${formatDuration(lease.ttl_ms)} without one, its lease expires.`;
  }
}

/**
 * flapSentences tells of the deaths within the span after which the id came back.
 * @param {Life[]} lives
 */
function flapSentences(lives, subject = 'It') {
  const earlier = lives.slice(0, -1);
  const deaths = earlier.filter((life) => life.cause === 'expired' && (life.end ?? 0) > now() - store.spanMs).length;
  if (deaths === 0) return '';
  if (deaths === 1) return `${subject} fell silent once ${spanWords(store.spanMs)} and came back.`;
  const lengths = lives.map(lifeLength).filter(Boolean).slice(-3);
  const lasted = lengths.length > 1 ? ` Its last lives lasted ${joinWords(lengths, 'and')}.` : '';
  return `${subject} fell silent ${deaths} times ${spanWords(store.spanMs)} and came back each time.${lasted}`;
}

/**
 * countdown is the large ring with what is left of the TTL.
 * @param {Lease} lease
 * @param {ShownState} state
 * @param {number} left
 */
function countdown(lease, state, left) {
  const steps = reducedMotion() ? 4 : 25;
  const largestUnit = formatDuration(lease.expires_in_ms).split(/\s/).slice(0, 2).join(' ');
  const shape =
    state === 'held' || state === 'unknown'
      ? svg`<g transform="scale(5)">${stateShape(state, 0, 0)}</g>`
      : svg`<circle class="countdown-spent" r="40"/>
        <circle class="countdown-left" r="40" transform="rotate(-90)" pathLength=${steps} stroke-dasharray="${Math.ceil(left * steps)} ${steps}"/>
        <text y="7" text-anchor="middle">${largestUnit}</text>`;
  return html`<svg class="countdown" data-state=${state} viewBox="-46 -46 92 92" aria-hidden="true">${shape}</svg>`;
}

/**
 * fact is a row of the list of facts, or nothing without a value.
 * @param {string} name
 * @param {unknown} value
 */
function fact(name, value) {
  return value ? html`<div><dt>${name}</dt><dd>${value}</dd></div>` : nothing;
}

/**
 * @param {Lease} lease
 * @param {ShownState} state
 * @param {number[]} intervals
 */
function livingFacts(lease, state, intervals) {
  const { rtt_ms: rtt, ttl_ms: ttl, expires_in_ms: remaining } = lease;
  const runsDown = state !== 'unknown' && remaining > 0;
  const renewed = runsDown ? `${formatDuration(ttl - remaining)} ago` : `at ${formatTime(lease.renewed_at)}`;
  const tags = (lease.tags ?? []).map((tag) => html`<span class="lease-tag">${tag}</span> `);
  return [
    fact('Last renewed', lease.renewals ? `${renewed}, ${formatCount(lease.renewals, 'time')} in all` : 'never'),
    fact('TTL', formatDuration(ttl) + (runsDown ? `, of which ${formatDuration(remaining)} are left` : '')),
    fact('Interval', lease.renewals && intervalFigure(lease, intervals)),
    fact('Left out', lease.missed && `${formatCount(lease.missed, 'heartbeat')} of ${formatNumber(lease.seq)}`),
    fact('Round trip', rtt && `${rtt.mean.toFixed(1)} ms, 95 % within ${rtt.p95.toFixed(1)} ms`),
    fact('Address', hostAndPort(lease)),
    fact('Tags', tags.length && tags),
    Object.entries(lease.meta ?? {}).map(([key, value]) => fact(key, value || html`<span class="soft">empty</span>`)),
    fact('Epoch', `${lease.epoch}, since ${formatMoment(lease.granted_at, now())}`),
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
  return html`${formatDuration(mean)} on average, ${Math.round((100 * mean) / lease.ttl_ms)} % of the TTL
    ${sampleStrip(intervals, { rule: lease.ttl_ms, ruleLabel: 'TTL', alarm, description: 'The times between heartbeats, against the TTL' })}
    <p class="note">${summary}</p>
    ${mean > alarm ? html`<p class="end">One lost heartbeat ends this lease. Renew it every ${formatDuration(lease.ttl_ms / 3)}.</p>` : nothing}`;
}

/** @param {import('./wire.js').Certificate} certificate */
function goneFacts(certificate) {
  const renewedAt = certificate.last_renewed_at ?? Date.parse(certificate.at) - certificate.last_renewal_age_ms;
  return [
    fact('Last renewed', certificate.last_seq ? `at ${formatTime(renewedAt)}, with seq ${formatNumber(certificate.last_seq)}` : 'never'),
    fact('TTL', formatDuration(certificate.ttl_ms)),
    fact('Left out', certificate.missed && formatCount(certificate.missed, 'heartbeat')),
    fact('Decided by', certificate.judge && `${certificate.judge}, in term ${certificate.term}`),
    fact('Evicted with', certificate.evicted_by && `the token ${certificate.evicted_by}`),
    fact('Epoch', certificate.epoch),
  ];
}

/** @param {import('./mail.js').Mailbox} mailbox */
function mailboxWords({ id, pending, dead, oldest_age_ms: age }) {
  if (!pending && !dead) return 'No message waits.';
  return [
    pending ? html`<a href=${href('mail', id)}>${formatNumber(pending)} waiting</a>, the oldest for ${formatDuration(age)}` : '',
    pending && dead ? '; ' : '',
    dead ? html`<a href=${href('mail', id)}>${formatCount(dead, 'dead letter')}</a>` : '',
  ];
}
