// The view Incidents: the open and the ended ones, the silences, the kept drains, the expectations, and the page of one incident.

import { now, poll, request } from './api.js';
import { drainRow, namedDrainReader } from './drains.js';
import { endSilenceButton, incidentActions, mayAct, newSilenceButton, removePlanButton, scopeWords } from './incident-actions.js';
import { dismissalReason, failureList, incidentList, incidentMarks, mailboxList, periodWords, shapeOf, kindAndLink } from './incident-list.js';
import { receiverNote } from './incident-receivers.js';
import { shortSentence, statement } from './incident-words.js';
import { limitSentences, scheduleWords } from './job-words.js';
import { pageLinks, pageOffset } from './paging.js';
import { Reading, viewHead, waitingView } from './parts.js';
import { href, withParams } from './router.js';
import { currentTrouble, store } from './store.js';
import { troubleElsewhere } from './summary.js';
import { pollView } from './sync.js';
import { INCIDENTS_PER_PAGE as PAGE_SIZE, readHealth } from './title.js';
import { html, nothing, repeat } from './ui.js';
import { capitalize, formatCount, formatDuration, formatMoment, formatRoughly, quote } from './words.js';

/** @import { Expectation, Incident, Incidents, Silence } from './incident.js' */
/** @import { Namespaces } from './health.js' */
/** @import { Receivers } from './incident-receivers.js' */
/** @import { NamedDrain } from './drains.js' */
/** @import { Route } from './router.js' */
/** @typedef {{total: number, planned?: number, list: () => unknown}} Listing */

/**
 * @typedef {object} Tab
 * @property {string} label
 * @property {string} noun
 * @property {string} lead
 * @property {(route: Route, signal: AbortSignal, open: Incidents, readDrains: ReturnType<typeof namedDrainReader>) => Promise<Listing>} read open is the first page
 */

const RECEIVERS_EVERY_MS = 10_000;
const NAMESPACES_EVERY_MS = 10_000;

/** @type {Record<string, Tab>} */
const TABS = {
  open: {
    label: 'Open', noun: 'open incident', lead: 'The gravest come first. An incident ends when its subject has recovered, or when somebody dismisses it.',
    read: async (route, signal, open) => listing(pageOffset(route, PAGE_SIZE) || route.params.has('service') ? await readIncidents(route, 'open', signal) : open),
  },
  ended: {
    label: 'Ended', noun: 'ended incident', lead: 'The one that ended last comes first.',
    read: async (route, signal) => listing(await readIncidents(route, 'ended', signal)),
  },
  silences: {
    label: 'Silences', noun: 'silence', lead: 'A silence holds back the alerts about an id, a service, a machine or a tag until it ends.',
    read: async (route, signal) => {
      /** @type {{silences: Silence[]}} */
      const { silences } = await request('v1/silences', { query: { ns: route.ns, planned: 'true' }, signal });
      const planned = silences.filter(isPlanned).sort((a, b) => Date.parse(a.from ?? '') - Date.parse(b.from ?? ''));
      return { ...table(route, [...silences.filter((silence) => !isPlanned(silence)), ...planned], silenceRow), planned: planned.length };
    },
  },
  drains: {
    label: 'Drains', noun: 'kept drain', lead: 'A kept drain keeps an instance or a machine out of traffic until somebody ends it.',
    read: async (route, signal, _, readDrains) => table(route, await readDrains(route.ns, signal), drainRow),
  },
  expectations: {
    label: 'Expectations', noun: 'expectation', lead: 'An incident opens when something that is expected is missing, even if nothing has died.',
    read: async (route, signal) => table(route, (await request('v1/expectations', { query: { ns: route.ns }, signal })).expectations, expectationRow),
  },
};

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openIncidents(route, signal) {
  if (route.id) return openIncident(route, signal);
  const shown = Object.keys(TABS).find((name) => name === route.params.get('show')) ?? 'open';
  const { noun, lead, read } = TABS[shown];
  const service = shown === 'open' || shown === 'ended' ? route.params.get('service') : null;
  /** @type {Reading<Listing>} */
  const reading = new Reading();
  /** @type {Reading<Receivers>} */
  const receivers = new Reading();
  const readDrains = namedDrainReader();
  poll(signal, RECEIVERS_EVERY_MS, (turn) => receivers.update(request('v1/receivers', { query: { ns: route.ns }, signal: turn })));
  /** @type {Reading<Namespaces>} Without them, an empty list would read as good news for the whole cluster. */
  const namespaces = new Reading();
  if (shown === 'open' && !service) {
    poll(signal, NAMESPACES_EVERY_MS, (turn) => namespaces.update(request('v1/namespaces', { query: { ns: route.ns, things: true, limit: 20 }, signal: turn })));
  }
  pollView(signal, 'list of incidents', async (turn) => {
    await reading.update(readHealth({ limit: 1 }, turn).then(({ open }) => read(route, turn, open, readDrains)));
    return reading.failure;
  });
  return () => {
    if (store.blocked?.has(shown)) {
      return viewHead(TABS[shown].label, html`A proxy hides them. Open the address of a node, or <a href=${href('incidents')}>see the incidents</a>.`);
    }

    const tabs = Object.entries(TABS).filter(([name]) => !store.blocked?.has(name));
    const { value, error } = reading;
    const { total = 0, planned = 0 } = value ?? {};
    const counted = total > planned ? formatCount(total - planned, noun) : `No ${noun}${currentTrouble() ? ' is known' : 's'}`;
    const title = planned ? `${counted} in force, ${planned} planned` : counted;
    return html`${value ? viewHead(service ? `${title} of ${service}` : title, lead) : waitingView('Incidents', error)}
      ${value && !total && !currentTrouble() ? troubleElsewhere(namespaces) : nothing}
      ${receiverNote(receivers.value)}
      <div class="section-bar">
        <div class="spans" role="group" aria-label="List">
          ${tabs.map(([name, { label }]) => html`<a href=${withParams({ show: name === 'open' ? '' : name, page: '' })}
            aria-current=${name === shown ? 'true' : nothing}>${label}</a>`)}
        </div>
        ${value && shown === 'silences' && mayAct() ? newSilenceButton() : nothing}
      </div>
      ${value ? [value.list(), pageLinks(route, value.total, PAGE_SIZE)] : nothing}
      ${shown === 'drains' ? html`<p class="soft list-empty">Keep one with <code>rollcall drain --keep</code>.</p>` : nothing}
      ${shown === 'expectations' ? html`<p class="soft list-empty">Declare and delete them with <code>rollcall expect</code>.</p>` : nothing}`;
  };
}

/**
 * @param {Route} route
 * @param {string} state
 * @param {AbortSignal} signal
 * @returns {Promise<Incidents>}
 */
function readIncidents(route, state, signal) {
  const query = { ns: route.ns, state, service: route.params.get('service'), offset: pageOffset(route, PAGE_SIZE), limit: PAGE_SIZE };
  return request('v1/incidents', { query, signal });
}

/** @param {Incidents} page */
const listing = ({ incidents, total }) => ({ total, list: () => incidentList(incidents) });

/**
 * @template {Silence | Expectation | NamedDrain} T
 * @param {Route} route
 * @param {T[]} all
 * @param {(item: T) => unknown} row
 */
function table(route, all, row) {
  const page = all.slice(pageOffset(route, PAGE_SIZE)).slice(0, PAGE_SIZE);
  return { total: all.length, list: () => (page.length ? html`<ul class="declarations">${repeat(page, keyOf, row)}</ul>` : nothing) };
}

/** @param {Silence | Expectation | NamedDrain} item */
function keyOf(item) {
  if ('id' in item) return item.id;
  return 'subject' in item ? `${item.subject.kind} ${item.subject.name}` : `${scopeWords(item)} ${item.schedule ?? item.from} ${item.spares_cluster}`;
}

/** @param {Silence} silence */
const isPlanned = ({ from = '' }) => Date.parse(from) > now();

/** @param {Silence} silence */
function silenceRow(silence) {
  const { from = '', until, schedule, for_ms: length = 0, created_at: created, author, reason } = silence;
  const planned = isPlanned(silence);
  return html`<li>
    <b>${capitalize(scopeWords(silence))}</b>
    <span>${planned
      ? html`<span class="lease-tag">planned</span> starts at ${formatMoment(from)}, for ${formatDuration(Date.parse(until) - Date.parse(from))}`
      : html`until ${formatMoment(until)} <span class="soft">(${formatRoughly(Date.parse(until) - now())} left)</span>`}
      ${silence.spares_cluster ? html`<br>covers no node or receiver of the cluster` : nothing}
      ${schedule ? html`<br>recurs on the schedule ${scheduleWords(silence)}${planned ? '' : `, for ${formatDuration(length)}`}` : nothing}</span>
    <span class="soft">Set at ${formatMoment(created)}${author ? ` by ${quote(author)}` : ''}${reason ? `: ${quote(reason)}` : ''}</span>
    ${mayAct() ? html`<div class="actions">${planned ? nothing : endSilenceButton(silence)}${planned || schedule ? removePlanButton(silence) : nothing}</div>` : nothing}
  </li>`;
}

/** @param {Expectation} expectation */
function expectationRow(expectation) {
  const { subject, min, tolerate, grace_ms: grace, created_at: created } = expectation;
  const ofJob = subject.kind === 'job' && html`must run ${expectation.schedule ? 'on the schedule' : ''} ${scheduleWords(expectation)}`;
  const ofService = min ? `needs ${formatCount(min, 'healthy instance')}` : 'may scale to zero';
  return html`<li>
    <b>${kindAndLink({ ...subject, name: expectation.lock_name ?? subject.name })}</b>
    <span>${ofJob || (subject.kind === 'service' ? ofService : subject.kind === 'lock' ? 'must be held' : 'must be there')}</span>
    <span class="soft">${tolerate ? `Tolerates ${formatCount(tolerate, 'failure')} in a row.` : ''}
      ${ofJob ? limitSentences(expectation) : grace ? `May be missing for ${formatDuration(grace)}.` : ''} Declared at ${formatMoment(created)}.</span>
  </li>`;
}

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
function openIncident({ id, ns }, signal) {
  /** @type {Reading<Incident>} */
  const reading = new Reading();
  pollView(signal, 'news of this incident', async (turn) => {
    const answers = Promise.all([request(`v1/incidents/${encodeURIComponent(id)}`, { query: { ns }, signal: turn }), readHealth({ limit: 1 }, turn)]);
    await reading.update(answers.then(([incident]) => incident));
    return reading.failure;
  });
  return () => {
    const { value, error } = reading;
    const all = html`<a href=${href('incidents')}>all incidents</a>`;
    if (error?.notFound) return viewHead(`Incident ${id} is not known`, html`It is in another namespace than ${ns}, or no longer kept. See ${all}.`);
    return value ? incidentPage(value) : waitingView(`Incident ${id}`, error);
  };
}

/** @param {Incident} incident */
function incidentPage(incident) {
  const { id, thing, source, failures } = incident;
  const { details } = statement(incident);
  const title = html`<span class=${shapeOf(incident) === 'down' && !currentTrouble() ? 'end' : ''}>${shortSentence(incident)}</span>`;
  return html`<div class="incident-page">
    <p class="note crumbs"><a href=${href('incidents')}>Incidents</a> / ${id}</p>
    ${viewHead(title, html`${kindAndLink(thing)}: ${details ? `${details}, ` : ''}${periodWords(incident)}. ${incidentMarks(incident)}`)}
    ${incidentActions(incident)}${dismissalReason(incident)}
    ${incident.mailboxes ? html`<h2>Mailboxes</h2>${mailboxList(incident)}` : nothing}
    ${source ? nothing : html`<h2>Failures</h2>
      ${failures?.length ? failureList(incident) : html`<p class="soft">Nothing has died. The incident opened because an expected ${thing.kind} was missing.</p>`}`}
    ${incident.advice ? html`<p class="soft">${incident.advice}</p>` : nothing}
  </div>`;
}
