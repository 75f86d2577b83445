// The page of a service: how it is doing, its incidents, how available it was, and its instances.

import { request } from './api.js';
import { NO_SERVICE } from './events-words.js';
import { incidentList } from './incident-list.js';
import { Reading, viewHead, waitingView } from './parts.js';
import { href } from './router.js';
import { availabilitySection } from './service-availability.js';
import { InstanceList } from './service-instances.js';
import { credentialsNote, curlCommand, rollcallCommand, shellQuote, snippet } from './snippets.js';
import { spanStart, spanWords } from './span.js';
import { currentTrouble } from './store.js';
import { statusWords } from './summary.js';
import { pollView } from './sync.js';
import { html, nothing } from './ui.js';
import { countWords, formatCount } from './words.js';

/** @import { Availability } from './browse.js' */
/** @import { ServiceHealth } from './health.js' */
/** @import { Incidents } from './incident.js' */
/** @import { Jobs } from './job.js' */
/** @import { Route } from './router.js' */

/** The page lists this many open incidents, and as many ended ones. */
const MAX_INCIDENTS = 5;

/** @type {ServiceView | null} The view that was closed in this turn of the event loop. */
let justClosed = null;

/**
 * A change of the span, a filter or the page keeps the old responses in sight until the new ones
 * arrive, so that the page keeps its scroll position.
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openService(route, signal) {
  const view = justClosed?.route.id === route.id && justClosed.route.ns === route.ns ? justClosed : new ServiceView(route);
  signal.addEventListener('abort', () => {
    justClosed = view;
    queueMicrotask(() => (justClosed = null));
  });
  pollView(signal, 'news of this service', (turn) => view.read(route, turn));
  return () => view.render();
}

class ServiceView {
  /** @type {Reading<Availability & {jobs: Jobs}>} */
  availability = new Reading();
  /** @type {Reading<Incidents[]>} The open ones, and the ended ones. */
  incidents = new Reading();

  /** @param {Route} route */
  constructor(route) {
    /** The address that the shown availability belongs to. */
    this.route = route;
    this.instances = new InstanceList(route);
  }

  /**
   * @param {Route} route
   * @param {AbortSignal} signal
   */
  async read(route, signal) {
    const query = { ns: route.ns, since: new Date(spanStart(route)).toISOString() };
    // An empty service has a meaning, and request would leave it out of the query.
    const answer = Promise.all([
      request(`v1/availability?service=${encodeURIComponent(route.id)}`, { query, signal }),
      request('v1/jobs', { query: { ns: route.ns, service: route.id, limit: 1 }, signal })
        .catch((error) => (error.status === 404 ? { jobs: [], total: 0, counts: {} } : Promise.reject(error))), // A proxy may lack the path.
    ]).then(([availability, jobs]) => ({ ...availability, jobs }));
    /** @param {string} state */
    const list = (state) => request('v1/incidents', { query: { ns: route.ns, service: route.id, state, limit: MAX_INCIDENTS }, signal });
    const [value] = await Promise.all([this.availability.update(answer), route.id && this.incidents.update(Promise.all([list('open'), list('ended')]))]);
    if (!value) return this.availability.failure;
    this.route = route;
    // The dead come first in the list, and would bury the living of a service that has replaced them.
    if (value.health.counts.missing || !value.health.counts.alive) this.instances.defaultFilter = 'all';
    return (await this.instances.read(route, signal)) ?? this.incidents.failure;
  }

  render() {
    const { route } = this;
    const { value, error } = this.availability;
    const [open, ended] = this.incidents.value ?? [];
    const openList = open ? incidentList(open.incidents, open.replicated, Infinity, open.total) : nothing;
    const history = ended?.total ? historySection(ended, route) : nothing;
    if (error?.notFound) return html`<div class="service-page">${unknownView(route)}${openList}${history}</div>`;
    if (!value) return waitingView(route.id || 'Leases without a service', error);
    return html`<div class="service-page" data-status=${value.health.status}>
      ${viewHead(headline(value.health), lead(value.health, route))}
      ${openList}${availabilitySection(value, value.jobs, route)} ${this.instances.render()} ${history} ${route.id ? lookups(route.id) : nothing}
    </div>`;
  }
}

/** @param {ServiceHealth} health */
function headline({ service, status }) {
  if (!service) return 'Leases without a service';
  const past = currentTrouble() !== null;
  if (status === 'stopped' || status === 'recovered') return `${service} ${past ? 'had' : 'has'} ${status}`;
  return html`${service} ${past ? 'was' : 'is'} ${status === 'ok' ? 'healthy' : html`<span class="end">${status}</span>`}`;
}

/**
 * @param {ServiceHealth} health
 * @param {Route} route
 */
function lead(health, route) {
  const { service, status, status_since: since, counts, deaths } = health;
  const past = currentTrouble() !== null;
  const others = countWords({ ...counts, alive: 0 }, past);
  const living = counts.alive ? countWords(counts, past) : `No instance ${past ? 'was' : 'is'} alive${others && `: ${others}`}`;
  const begun = since && status !== 'ok' ? `${statusWords(health).replace(/^./, (letter) => letter.toUpperCase())}. ` : '';
  const died = html`<a href=${href('events', '', route.ns, { service: service || NO_SERVICE, type: 'died' })}>${formatCount(deaths, 'death')}</a>
    ${spanWords(route)}.`;
  return html`${begun}${living}. ${deaths ? died : nothing}`;
}

/**
 * @param {Incidents} ended
 * @param {Route} route
 */
function historySection({ incidents, total, replicated }, { id, ns }) {
  return html`<section aria-label="Ended incidents">
    <div class="section-bar">
      <h2>${formatCount(total, 'ended incident')}</h2>
      ${total > incidents.length ? html`<a href=${href('incidents', '', ns, { show: 'ended', service: id })}>Show all</a>` : nothing}
    </div>
    ${incidentList(incidents, replicated)}
  </section>`;
}

/** @param {Route} route */
function unknownView({ id, ns }) {
  if (currentTrouble()) return viewHead(`This page does not know ${id || 'a lease without a service'}`, 'It may have registered since the page was last up to date.');
  if (!id) return viewHead('No lease is without a service', html`See <a href=${href('alive')}>all services</a>.`);
  return viewHead(`No service is called ${id}`, html`The namespace ${ns} has no lease and no end record of it.
    <a href=${href('search', '', ns, { q: id })}>Search for ${id}</a>`);
}

/** @param {string} service */
function lookups(service) {
  const name = `${service.startsWith('-') ? '-- ' : ''}${shellQuote(service)}`; // Else it would pass for a flag.
  return html`<details class="service-lookups">
    <summary>Commands for this service</summary>
    <div class="snippets">
      ${snippet('List it', 'The instances that have a lease.', rollcallCommand(`alive ${name}`))}
      ${snippet('Watch for deaths', 'One line for each instance that dies.', rollcallCommand(`watch --on died ${name}`))}
      ${snippet('With curl', 'The alive instances, as JSON.', curlCommand('-sS', 'v1/alive', { service, state: 'alive' }))}
    </div>
    ${credentialsNote()}
  </details>`;
}
