// The page of a service: how it is doing, its incidents, how available it was, and its instances.

import { poll, request } from './api.js';
import { drainList, namedDrainReader } from './drains.js';
import { incidentList } from './incident-list.js';
import { Handover, Reading, viewHead, waitingView } from './parts.js';
import { href } from './router.js';
import { historySection } from './service-availability.js';
import { InstanceList } from './service-instances.js';
import { countJobs, locateService } from './service-locate.js';
import { credentialsNote, curlCommand, rollcallCommand, shellQuote, snippet } from './snippets.js';
import { fitSpan, knownSince, spanStart } from './span.js';
import { currentTrouble } from './store.js';
import { statusWords } from './summary.js';
import { pollView } from './sync.js';
import { reasonWords, stateLook, statePredicate } from './things.js';
import { html, nothing } from './ui.js';
import { leaseServiceOf, plainName } from './watched.js';
import { capitalize, formatCount } from './words.js';

/** @import { Availability } from './browse.js' */
/** @import { NamedDrain } from './drains.js' */
/** @import { Incidents } from './incident.js' */
/** @import { Route } from './router.js' */
/** @import { Description, Thing } from './thing.js' */
/** @typedef {{thing: Description, availability: Availability | null, jobs: number}} Standing */

/** The page lists this many open incidents. */
const MAX_INCIDENTS = 5;
const DRAINS_EVERY_MS = 2000;

/** @type {Handover<ServiceView>} */
const handover = new Handover();

/**
 * A change of the span, a filter or the page keeps the old responses in sight until the new ones
 * arrive, so that the page keeps its scroll position.
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openService(route, signal) {
  if (!route.id) return openServiceless(route, signal);

  const view = handover.take(JSON.stringify([route.ns, route.id]), signal, () => new ServiceView(route));
  pollView(signal, 'news of this service', (turn) => view.read(route, turn));
  poll(signal, DRAINS_EVERY_MS, (turn) => view.drains.update(view.readDrains(route.ns, turn)));
  return () => view.render();
}

/**
 * Lists the leases without a service, of any kind.
 * @param {Route} route
 * @param {AbortSignal} signal
 */
function openServiceless(route, signal) {
  const list = new InstanceList(route);
  list.defaultFilter = 'all';
  pollView(signal, 'list of leases', (turn) => list.read(route, turn));
  return () => html`<div class="service-page">
    ${viewHead('Leases without a service', html`They belong to <a href=${href('instances')}>instances</a>, <a href=${href('jobs')}>jobs</a>,
      <a href=${href('locks')}>locks</a> and <a href=${href('owners')}>people</a>.`)}
    ${list.render()}
  </div>`;
}

class ServiceView {
  /** @type {Reading<string | null>} The address of the page that the name belongs to: '' for this one, null for none. */
  place = new Reading();
  /** @type {Reading<Standing>} */
  standing = new Reading();
  /** @type {Reading<Incidents>} */
  ended = new Reading();
  /** @type {Reading<NamedDrain[]>} */
  drains = new Reading();
  readDrains = namedDrainReader();
  /** When the known past begins. Unless the address names a span, a short past gets a short span. */
  #earliest = 0;
  #unknown = false;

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
    if (!this.standing.value) {
      const address = await this.place.update(locateService(route, signal));
      if (address) location.replace(address);
      this.#unknown = address === null && !this.place.error;
      if (address !== '') return this.place.failure;

      const { health, window } = (await readAvailability({ ...route, params: new URLSearchParams() }, signal).catch(() => null)) ?? {};
      this.#earliest = health && window ? knownSince([health], window) : 0;
    }

    route = fitSpan(route, this.#earliest);
    const query = { ns: route.ns, service: plainName(route.id), state: 'ended', limit: 1 };
    const [value] = await Promise.all([
      this.standing.update(readStanding(route, signal)),
      this.ended.update(request('v1/incidents', { query, signal })),
    ]);
    if (!value) return this.standing.failure;
    this.route = route;

    // The dead come first in the list, and would bury the living of a service that has replaced them.
    const counts = value.availability?.health.counts;
    if (counts?.missing || !counts?.alive) this.instances.defaultFilter = 'all';
    return (await this.instances.read({ ...route, id: leaseServiceOf(value.thing) }, signal)) ?? this.ended.failure;
  }

  render() {
    const { route } = this;
    const { value, error } = this.standing;
    if (this.#unknown) return unknownView(route);
    if (!value) return waitingView(route.id, this.place.error ?? error);

    const { thing } = value;
    const ended = this.ended.value;
    return html`<div class="service-page">
      ${viewHead(headline(thing), lead(value, ended?.total ?? 0))}
      ${incidentList(thing.incidents, MAX_INCIDENTS)}
      ${drainList(this.drains.value?.filter((drain) => drain.thing?.service === route.id) ?? [])}
      ${historySection(value, route)} ${this.instances.render()} ${thing.watched ? nothing : lookups(route.id)}
    </div>`;
  }
}

/** @type {(route: Route, signal: AbortSignal) => Promise<Availability | null>} Of some services only the incidents are left. */
const readAvailability = (route, signal) =>
  request('v1/availability', { query: { ns: route.ns, service: route.id, things: true, since: new Date(spanStart(route)).toISOString() }, signal })
    .catch((error) => (error.notFound ? null : Promise.reject(error)));

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 * @returns {Promise<Standing>}
 */
async function readStanding(route, signal) {
  const described = request('v1/describe', { query: { ns: route.ns, kind: 'service', name: route.id, limit: 1 }, signal });
  const [thing, availability, jobs] = await Promise.all([described, readAvailability(route, signal), countJobs(route, signal)]);
  return { thing, availability, jobs };
}

/** @param {Thing} thing */
function headline(thing) {
  const { name, state } = thing;
  const [verb] = statePredicate(state).split(' ');
  return html`${name} ${verb} <span class=${stateLook(thing).colour}>${state}</span>`;
}

/**
 * An open incident says itself since when and why, and the history has the past.
 * @param {Standing} standing
 * @param {number} ended incidents
 */
function lead({ thing, availability, jobs }, ended) {
  const { ns, name: service, state, reason, incident } = thing;
  const begun = availability && state !== 'up' ? `${capitalize(statusWords({ ...availability.health, thing }))}. ` : '';

  return html`${incident ? nothing : [begun, reason ? html`<span class="service-reason">${capitalize(reasonWords(thing))}</span>.` : nothing]}
    ${jobs ? html`It has <a href=${href('jobs', '', ns, { service })}>${formatCount(jobs, 'job')}</a>.` : nothing}
    ${ended ? html`See <a href=${href('incidents', '', ns, { show: 'ended', service: plainName(service) })}>${formatCount(ended, 'ended incident')}</a>.` : nothing}`;
}

/** @param {Route} route */
function unknownView({ id, ns }) {
  if (currentTrouble()) return viewHead(`This page does not know ${id}`, 'It may have registered since the page was last up to date.');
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
