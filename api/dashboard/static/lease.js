// The view of one id: its lease, its past, and how other programs find it.

import { leaseActions, readContention } from './actions.js';
import { now, poll, request } from './api.js';
import { chooseDemoClient } from './demo.js';
import { drainList, readDrains, readThingOf } from './drains.js';
import { incidentList, kindAndLink } from './incident-list.js';
import { checkOutput, leaseFacts } from './lease-facts.js';
import { certificateDetails, eventList, lifeLength, livesLine, livesOf } from './lives.js';
import { outageStrip } from './outages.js';
import { pageLinks, pageOffset } from './paging.js';
import { Reading, addSample, errorSentence, stateShape, viewHead, waitingView } from './parts.js';
import { href } from './router.js';
import { axis, columnLayout, instanceLines } from './rows.js';
import { lookupSnippets } from './snippets.js';
import { fitSpan, spanPicker, spanStart, spanWords } from './span.js';
import { may, unknownSince } from './store.js';
import { pollView } from './sync.js';
import { kindHref, noticeSentence, reasonWords, stateMark, statePredicate } from './things.js';
import { INCIDENTS_PER_PAGE } from './title.js';
import { html, nothing, redraw, reducedMotion, svg } from './ui.js';
import { isWatcher, plainName } from './watched.js';
import { capitalize, endOf, formatCount, formatDuration, formatMoment, isDeath, joinWords, shortHoldReason, stateName, stateOfLease } from './words.js';

/** @import { Instances } from './browse.js' */
/** @import { Incidents } from './incident.js' */
/** @import { Life } from './lives.js' */
/** @import { Route } from './router.js' */
/** @import { Description, Thing } from './thing.js' */
/** @import { Certificate, Lease } from './wire.js' */

/** How many of the newest events are read, and how many more each click lists. */
const MAX_EVENTS = 200;
const EVENTS_PER_STEP = 12;

const CHILDREN_PER_PAGE = 48;

/** How long the view waits before it asks again for an unknown id. */
const UNKNOWN_RETRY_MS = 3000;

/** The states that an incident gives to an instance with a healthy lease. */
const UNSETTLED_STATES = ['recovering', 'flapping', 'restarting'];

/**
 * openLease opens the view of an id.
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openLease(route, signal) {
  const view = new LeaseView(route);
  chooseDemoClient(route.id);
  pollView(signal, 'news of this instance', (turn) => view.readLease(turn).then(() => view.lease.failure), 1000);
  poll(signal, 2000, (turn) => view.readRelated(turn));
  poll(signal, 2000, (turn) => view.readIncidents(turn));
  poll(signal, 2000, (turn) => view.readThing(turn));
  return () => view.render();
}

class LeaseView {
  /** @type {Reading<Lease>} */
  lease = new Reading();
  /** @type {Reading<{events: import('./wire.js').LeaseEvent[], earlier_ends?: unknown[], next_cursor?: string}>} */
  history = new Reading();
  /** @type {Reading<import('./mail.js').Mailbox>} */
  mailbox = new Reading();
  /** @type {Reading<Instances>} Its window also says since when events are kept. */
  children = new Reading();
  /** @type {Reading<import('./actions.js').Contention | null>} */
  lock = new Reading();
  /** @type {Reading<Incidents[]>} The open ones of the id, and those of its service, or of the namespace if that is not known. */
  incidents = new Reading();
  /** @type {Reading<Thing & Partial<Description> | undefined>} What the lease stands for. Only an instance is described. */
  thing = new Reading();
  /** @type {Reading<import('./drains.js').Drain[]>} */
  drains = new Reading();
  /** @type {number[]} The times between heartbeats, as far as this view saw them. */
  intervals = [];
  /** @type {number | null} The revision of the open event; null until the user chooses. */
  opened = null;
  listed = EVENTS_PER_STEP;
  /** The lease's revision when the history was read. Renewals do not change it. */
  historyRevision = 0;
  retryAt = 0;

  /** @param {Route} route */
  constructor(route) {
    this.route = route;
    this.id = route.id;
    this.ns = route.ns;
  }

  /** @param {AbortSignal} signal */
  async readLease(signal) {
    if (now() < this.retryAt) return;
    const { ns } = this;
    const path = `v1/leases/${encodeURIComponent(this.id)}`;
    const before = this.lease.value;
    const lease = await this.lease.update(request(path, { query: { ns }, signal }));
    if (this.lease.error && !this.lease.failure) this.retryAt = now() + UNKNOWN_RETRY_MS;
    if (!lease) return;
    if (!before) Promise.all([this.readRelated(signal), this.readIncidents(signal)]);
    if (before?.epoch !== lease.epoch) this.intervals = [];
    else if (lease.renewals > before.renewals) {
      const elapsed = Date.parse(lease.renewed_at) - Date.parse(before.renewed_at);
      addSample(this.intervals, elapsed / (lease.renewals - before.renewals));
    }
    if (lease.revision === this.historyRevision) return;
    const query = { ns, limit: MAX_EVENTS, min_revision: lease.revision };
    const history = request(`${path}/history`, { query, signal }).then((page) => ({ ...page, events: page.events.concat(page.earlier_ends ?? []) }));
    if (await this.history.update(history)) this.historyRevision = lease.revision;
  }

  /** @param {AbortSignal} signal */
  async readRelated(signal) {
    const { id, ns, route, lease: { value: lease } } = this;
    if (!lease) return;
    const since = new Date(spanStart(route)).toISOString();
    const query = { ns, parent: id, since, offset: pageOffset(route, CHILDREN_PER_PAGE), limit: CHILDREN_PER_PAGE };
    await Promise.all([
      this.children.update(request('v1/instances', { query, signal })),
      this.lock.update(readContention(lease, signal)),
      !(lease.certificate ?? lease).owner && may('msg:count', id) && this.mailbox.update(request(`v1/mailboxes/${encodeURIComponent(id)}`, { query: { ns }, signal })),
    ]);
    redraw();
  }

  /** @param {AbortSignal} signal */
  async readIncidents(signal) {
    const { id, ns, lease } = this;
    if (lease.error?.status === 400) return;
    const filters = [{ subject: id }, { service: plainName(lease.value?.service ?? '') }];
    await this.incidents.update(Promise.all(filters.map((filter) => request('v1/incidents', { query: { ns, limit: INCIDENTS_PER_PAGE, ...filter }, signal }))));
  }

  /** @param {AbortSignal} signal */
  async readThing(signal) {
    const { id, ns, lease } = this;
    if (lease.error?.status === 400) return;

    const described = readThingOf(ns, id, signal).then((thing) =>
      (thing?.kind === 'instance' ? request('v1/describe', { query: { ns, kind: thing.kind, name: id, limit: 1 }, signal }) : thing));
    await Promise.all([this.thing.update(described), this.drains.update(readDrains(ns, signal))]);
  }

  /** Says which thing the lease belongs to. */
  renderCrumbs() {
    const thing = this.thing.value;
    if (thing && thing.kind !== 'instance') return html`<p class="crumbs soft belongs">${kindAndLink(thing)} ${stateMark(thing)} / its lease</p>`;

    const service = this.lease.value?.service ?? thing?.service;
    return html`<p class="crumbs soft belongs">
      ${service ? html`Service <a href=${href('service', service)}>${plainName(service)}</a>` : html`<a href=${kindHref('instance')}>Instances</a>`}
      ${thing ? html`/ ${isWatcher({ service }) ? 'watcher' : 'instance'} ${stateMark(thing)}` : nothing}
      ${thing?.machine ? `on ${thing.machine}` : nothing}
    </p>`;
  }

  /** The outages of an instance are those of its service, unless it has incidents of its own. */
  renderOutages() {
    const { history, service } = this.thing.value ?? {};
    return history && (!service || history.count) ? outageStrip(history) : nothing;
  }

  /** Lists the open incidents of the id, and those in which it has failed or may have, and its kept drain. An alert's link leads here. */
  renderIncidents() {
    const pages = this.incidents.value ?? [];
    const all = new Map(pages.flatMap(({ incidents }) => incidents).map((incident) => [incident.id, incident]));
    const own = [...all.values()].filter(({ id, service, failures, unlisted }) =>
      pages[0].incidents.some((about) => about.id === id) || id === this.thing.value?.incident || failures?.some((failure) => failure.id === this.id)
      || (unlisted && service && service === this.lease.value?.service));
    const drains = this.drains.value?.filter(({ id }) => id === this.id) ?? [];
    return html`<div class="lease-incidents">${incidentList(own)}${drainList(drains)}</div>`;
  }

  render() {
    const { value: lease, error } = this.lease;
    if (error?.notFound) return html`${this.thing.value ? this.renderCrumbs() : nothing}${notFoundView(this.id, this.ns, this.thing.value)}${this.renderIncidents()}${this.renderOutages()}`;
    if (!lease) return waitingView(this.id, error);
    const { certificate } = lease;
    const lives = livesOf(this.history.value?.events ?? [], lease);
    const route = fitSpan(this.route, lives[0]?.start ?? 0);
    const unknownFrom = unknownSince();
    const current = unknownFrom === null;
    const left = Math.max(0, Math.min(1, lease.expires_in_ms / lease.ttl_ms));
    const state = current ? shownState(lease, left) : 'unknown';
    const truncated = !this.history.value || Boolean(this.history.value.next_cursor);
    const keptSince = truncated ? Infinity : Date.parse(this.children.value?.window.kept_since ?? '') || 0;
    const flaps = flapSentences(lives, route, certificate ? 'Before that it' : 'It');
    const incidents = this.renderIncidents();
    return html`${this.renderCrumbs()}
      ${certificate ? goneHead(certificate, this.thing.value, lives, flaps, incidents) : [livingHead(lease, state, left, flaps, this.thing.value), incidents]}
      ${this.renderOutages()}
      <div class="lease-lives">
        ${spanPicker(route)} ${livesLine(lives, route, { state: certificate ? null : state, left, unknownFrom, keptSince })}
      </div>
      ${this.renderChildren()}
      <div class="lease-columns">
        <section><h2>What happened</h2>${this.renderHistory(lease, lives)}</section>
        <section>
          <h2>${certificate || !current ? 'Last known' : 'Now'}</h2>
          ${leaseFacts(lease, { current, intervals: this.intervals, lock: this.lock.value, mailbox: this.mailbox.value, thing: this.thing.value })}
        </section>
      </div>
      <div class="lookups">${lookupSnippets(lease)}</div>`;
  }

  renderChildren() {
    const page = this.children.value;
    if (!page?.total) return nothing;

    const layout = columnLayout(page.window);
    return html`<section class="lease-children">
      <h2>${formatCount(page.total, 'child', 'children')}</h2>
      ${axis(layout)} ${instanceLines(page.instances, layout)} ${pageLinks(this.route, page.total, CHILDREN_PER_PAGE)}
    </section>`;
  }

  /**
   * @param {Lease} lease
   * @param {Life[]} lives
   */
  renderHistory(lease, lives) {
    const { value: page, error } = this.history;
    if (!page) return html`<p class="soft">${error ? errorSentence(error) : 'Loading…'}</p>`;
    if (page.events.length === 0) return html`<p class="soft">Its events are no longer kept.</p>`;
    const lastDeath = lease.certificate ? undefined : page.events.find((event) => event.certificate && isDeath(endOf(event.certificate)));
    const open = (/** @type {number} */ revision) => {
      this.opened = revision;
      redraw();
    };
    const listMore = () => {
      this.listed += EVENTS_PER_STEP;
      redraw();
    };
    const dropped = page.earlier_ends ? html`<p class="note">Of its older events, only the ends are kept.</p>` : nothing;
    const older = page.next_cursor ? html`<p class="note"><code>rollcall history</code> lists the older events.</p>` : dropped;
    return html`${eventList(page.events.slice(0, this.listed), lives, { opened: this.opened ?? lastDeath?.revision ?? 0, open, explained: lease.certificate?.epoch })}
    ${page.events.length > this.listed ? html`<button @click=${listMore}>Show older events</button>` : older}`;
  }
}

/**
 * @param {string} id
 * @param {string} ns
 * @param {Thing | null | undefined} thing
 */
function notFoundView(id, ns, thing) {
  if (unknownSince() !== null) return viewHead(`This page does not know ${id}`, 'It may have registered since the page was last up to date.');
  if (thing?.kind === 'instance') {
    const reason = reasonWords(thing).replace(/\.$/, '') || 'the cluster remembers no lease of it';
    return viewHead(`${id} ${statePredicate(thing.state)}`, `${capitalize(reason)}.`);
  }

  return viewHead(
    `Nobody is called ${id}`,
    html`The cluster remembers no earlier lease of it, either, in the namespace ${ns}. It appears here when it
      <a href=${href('connect')}>registers</a>. <a href=${href('search', '', ns, { q: id })}>Search for it</a> in all namespaces.`,
  );
}

/**
 * @param {Lease} lease
 * @param {number} left
 */
function shownState(lease, left) {
  const state = stateOfLease(lease);
  return !lease.pinged && (state === 'alive' || state === 'draining') && left < 0.5 ? 'silent' : state;
}

/**
 * Tells whether a lease stands for an instance. Until the node has said so, the lease's own fields decide.
 * @param {{pinged?: boolean, owner?: string}} lease
 * @param {Thing | null | undefined} thing
 */
const isInstance = ({ pinged, owner }, thing) => (thing ? thing.kind === 'instance' : !pinged && !owner);

/**
 * @param {Lease} lease
 * @param {string} state
 * @param {number} left
 * @param {string} flaps
 * @param {Thing | null | undefined} thing
 */
function livingHead(lease, state, left, flaps, thing) {
  // The lease of a job, a lock or a person is alive whatever the state of that thing is.
  const ofInstance = isInstance(lease, thing);
  const word = (/** @type {string} */ name) => (name === 'alive' && !ofInstance ? name : stateName(name));
  const subject = ofInstance ? lease.id : `The lease ${lease.id}`;

  let title = `${subject} is ${word(state)}`;
  if (state === 'silent') title = `${subject} is ${word(lease.state)}, but silent`;
  if (state === 'unknown') title = `${subject} was ${word(stateOfLease(lease))} when last seen`;
  if (state === 'alive' && lease.flapping) title += ', but it comes and goes';
  if (state === 'alive' && ofInstance && thing && UNSETTLED_STATES.includes(thing.state)) title = `${subject} ${statePredicate(thing.state)}`;
  return html`<div class="lease-head">
    ${countdown(lease, state, left)}
    <h1>${title}</h1>
    <p class="lead">${state === 'alive' && flaps && !lease.pinged ? '' : stateSentence(lease, state)} ${flaps}</p>
    ${ofInstance && thing?.notice && !lease.check ? html`<p class="thing-notice">${noticeSentence(thing)}</p>` : nothing}
    ${lease.check ? checkOutput(lease.check) : nothing}
    ${leaseActions({ ...lease, state: stateOfLease(lease) })}
  </div>`;
}

/**
 * @param {Certificate} certificate
 * @param {Thing | null | undefined} thing
 * @param {Life[]} lives
 * @param {string} flaps
 * @param {unknown} incidents
 */
function goneHead(certificate, thing, lives, flaps, incidents) {
  /** @type {Record<string, string>} */
  const verbs = { expired: certificate.pinged ? 'expired' : 'went silent', failed: 'failed', evicted: 'was evicted' };
  verbs.left = certificate.pinged ? 'was paused or retired' : 'ended cleanly';
  const ending = certificate.with_parent ? 'ended with its parent' : verbs[endOf(certificate)] ?? 'ended';

  // The thing is read less often than the lease, so it may still have the state of a live lease.
  const state = thing?.state === 'missing' ? thing.state : isDeath(endOf(certificate)) ? 'dead' : 'stopped';
  const [title, explanation] = isInstance(certificate, thing)
    ? [`${certificate.id} ${statePredicate(state)}`, `It ${ending}.`]
    : [`The lease ${certificate.id} ${ending}`, ''];

  const gone = formatDuration(Math.max(0, now() - Date.parse(certificate.at)));
  const length = lifeLength(lives.at(-1));
  const absence = unknownSince() === null ? `It has been gone for ${gone}${length && `, after a life of ${length}`}.` : 'This page cannot tell whether it has come back.';
  return html`<div class="gone-head">
    <h1>${title}</h1>
    <p class="lead">${explanation} ${absence} ${flaps}</p>
    ${incidents}
    <div class="opened">${certificateDetails(certificate)}</div>
  </div>`;
}

/**
 * @param {Lease} lease
 * @param {string} state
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
    case 'critical':
      if (isWatcher(lease)) return `Its check of ${plainName(lease.service)} fails.`;
      return 'Its health check fails, so it gets no new work until the check passes.';
    case 'draining':
      return `It keeps its lease, but gets no new work. ${lease.pinged ? pingSentence(lease) : ''}`;
    default:
      return lease.pinged ? pingSentence(lease) : `Each heartbeat fills the ring. After ${formatDuration(lease.ttl_ms)} without one, its lease expires.`;
  }
}

/** @param {Lease} lease */
function pingSentence({ renewed_at: pingedAt, expires_in_ms: remaining, ttl_ms: ttl }) {
  const last = Date.parse(pingedAt);
  // The lease can outlast its TTL by the grace after a change of leader.
  const next = remaining > 0 && last + ttl > now() ? `is due by ${formatMoment(last + ttl, now())}` : 'is overdue';
  return `Its last ping came ${formatDuration(Math.max(0, now() - last))} ago. The next ${next}.`;
}

/**
 * flapSentences tells of the deaths within the span after which the id came back.
 * @param {Life[]} lives
 * @param {Route} route
 * @param {string} subject
 */
function flapSentences(lives, route, subject) {
  const deaths = lives.slice(0, -1).filter((life) => isDeath(life.cause) && (life.end ?? 0) > spanStart(route)).length;
  if (deaths === 0) return '';
  if (deaths === 1) return `${subject} died once ${spanWords(route)} and came back.`;
  const lengths = lives.map(lifeLength).filter(Boolean).slice(-3);
  const lasted = lengths.length > 1 ? ` Its last lives lasted ${joinWords(lengths, 'and')}.` : '';
  return `${subject} died ${deaths} times ${spanWords(route)} and came back each time.${lasted}`;
}

/**
 * countdown is the large ring with what is left of the TTL.
 * @param {Lease} lease
 * @param {string} state
 * @param {number} left
 */
function countdown(lease, state, left) {
  const steps = reducedMotion() ? 4 : 25;
  const largestUnit = formatDuration(lease.expires_in_ms).split(/\s/).slice(0, 2).join(' ');
  const shape =
    ['held', 'critical', 'unknown'].includes(state)
      ? svg`<g transform="scale(5)">${stateShape(state, 0, 0)}</g>`
      : svg`<circle class="countdown-spent" r="40"/>
        <circle class="countdown-left" r="40" transform="rotate(-90)" pathLength=${steps} stroke-dasharray="${Math.ceil(left * steps)} ${steps}"/>
        <text y="7" text-anchor="middle">${largestUnit}</text>`;
  return html`<svg class="countdown" data-state=${state} viewBox="-46 -46 92 92" aria-hidden="true">${shape}</svg>`;
}
