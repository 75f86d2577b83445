// Keeps the store up to date. While all is well that takes one stream and one small
// request a second. A hidden tab closes the stream, and resumes it when it is shown.

import { ApiError, UNKNOWN_MS, asApiError, now, poll, request, requestWithHeaders, watchEvents } from './api.js';
import { countStates } from './groups.js';
import { LEASE_FIELDS, MAX_IDS, Roster, isGone } from './roster.js';
import { SPANS_MS, currentTrouble, emptyState, may, publishEvent, store, unansweredSince, unknownSince } from './store.js';
import { redraw, redrawWithin } from './ui.js';
import { HOUR_MS, MINUTE_MS } from './words.js';

/** @import { Query } from './api.js' */
/** @import { AlivePage, EventPage, ServicesPage, SilentPage } from './wire.js' */

const STATUS_EVERY_MS = 1000;
const STATUS_TIMEOUT_MS = 6000;
const DETAILS_EVERY_MS = 3000;
const RECONNECT_MS = 1000;
/** Reading the past costs the node most, so a failed attempt is not repeated sooner. */
const RELOAD_PAUSE_MS = 3000;
/** The revision of another namespace's event comes only with a bookmark, after up to 15 s. */
const REVISION_WITHIN_MS = 20_000;
const EVENTS_DRAWN_WITHIN_MS = 150;
const PAGE_SIZE = 1000;
const MAX_SERVICE_PAGES = 20;

let session = new AbortController();
let stream = new AbortController();
let details = new AbortController();
/** How far back the roster reaches. */
let loadedSpanMs = 0;
let flappingDueAt = 0;

/** Ends all requests, and forgets what they brought. */
export function stopSync() {
  session.abort();
  stream.abort();
  details.abort();
  Object.assign(store, emptyState());
}

/**
 * Follows store.ns with the current token.
 * @param {() => void} onAdmitted is called when the node has first said what the token may do
 */
export function startSync(onAdmitted) {
  stopSync();
  session = new AbortController();
  poll(session.signal, STATUS_EVERY_MS, async (signal) => {
    try {
      if (!store.access) {
        await readAccess(signal);
        onAdmitted();
        if (signal.aborted) return;
        restartStream();
      }
      await readStatus(signal);
      if (store.statusFailure) await readAccess(signal); // The node may have restarted with other settings.
      store.statusFailure = null;
    } catch (caught) {
      const error = asApiError(caught);
      if (signal.aborted) return;
      store.nodeId = error.nodeId || store.nodeId;
      store.statusFailure = { error, since: unansweredSince() };
    }
  });
}

/** @param {number} spanMs */
export function chooseSpan(spanMs) {
  store.spanMs = spanMs;
  store.spanChosen = true;
  if (spanMs > loadedSpanMs) {
    if (store.roster) store.roster.keptSince = Math.max(store.roster.keptSince, now() - loadedSpanMs);
    restartStream();
  }
  redraw();
}

/** Drops what no span shows, and shows a short past at a scale where it can be seen. */
function fitSpan() {
  const { roster } = store;
  if (!roster) return;
  roster.forgetBefore((unknownSince() ?? now()) - loadedSpanMs);
  if (store.spanChosen) return;
  const [shortest] = SPANS_MS;
  const hidesDeath = () => roster.sorted().some((instance) => isGone(instance) && instance.endedAt < now() - shortest);
  store.spanMs = now() - roster.earliest > 2 * shortest || hidesDeath() ? HOUR_MS : shortest;
}

/** @param {AbortSignal} signal */
async function readAccess(signal) {
  const access = await request('v1/access', { signal });
  store.node = await request('v1/node', { signal });
  store.nodeId = store.node?.id ?? '';
  store.access = access;
}

/**
 * Reads who is silent. The headers of the same answer say how the node is doing.
 * @param {AbortSignal} signal
 */
async function readStatus(signal) {
  store.statusAskedAt = performance.now();
  /** @type {{body: SilentPage, headers: Headers}} */
  const { body, headers } = await requestWithHeaders('v1/silent', { query: { ns: store.ns }, signal, timeoutMs: STATUS_TIMEOUT_MS });
  store.statusAskedAt = Infinity;
  checkStream(Number(headers.get('Rollcall-Revision')));
  const time = now();
  store.nodeId = headers.get('Rollcall-Node') ?? '';
  store.leader = headers.get('Rollcall-Leader') ?? '';
  store.stalenessMs = Number(headers.get('Rollcall-Staleness-Ms') ?? UNKNOWN_MS);
  const currentAt = time - store.stalenessMs;
  // The time of a view that stands still would otherwise waver with each round trip.
  if (store.stalenessMs !== UNKNOWN_MS && Math.abs(currentAt - store.currentAt) > 500) store.currentAt = currentAt;
  store.silent = new Map(body.silent.map(({ id, epoch, expires_in_ms }) => [id, { epoch, expiresAt: time + expires_in_ms }]));
  store.silentTotal = body.total;
  fitSpan();
}

/**
 * Notices a stream that is open but brings nothing, as behind a proxy that buffers. The
 * dead would otherwise stay alive on the page.
 * @param {number} revision the node's
 */
function checkStream(revision) {
  const reached = store.roster?.revision ?? Infinity;
  if (store.awaited && reached < store.awaited.revision) {
    store.awaited.overdue ||= !store.streamFailure && performance.now() > store.awaited.overdueAt;
  } else if (reached < revision) {
    store.awaited = { revision, since: store.currentAt || now(), overdueAt: performance.now() + REVISION_WITHIN_MS, overdue: false };
  } else {
    store.awaited = null;
  }
}

/**
 * Reads what events do not tell, and only while the page has a use for it.
 * @param {AbortSignal} signal
 */
async function readDetails(signal) {
  const { roster } = store;
  if (!roster || store.statusFailure) return;
  const needsCluster = currentTrouble() === 'no-quorum' || roster.sorted().some(({ state }) => state === 'held');
  store.cluster = needsCluster && may('cluster:read') ? await request('v1/cluster', { signal }) : null;
  store.clusterReadAt = now();
  if (roster.truncated) {
    store.flapping = new Set(); // To find these, the node would visit every lease of a huge namespace.
    await readServices(roster, signal);
  } else if (now() >= flappingDueAt) {
    await readFlapping(signal);
  }
}

/** @param {AbortSignal} signal */
async function readFlapping(signal) {
  flappingDueAt = now() + MINUTE_MS; // An id stops flapping without an event.
  /** @type {AlivePage} */
  const page = await request('v1/alive', { query: { ns: store.ns, flapping: true, fields: 'id', limit: PAGE_SIZE }, signal });
  store.flapping = new Set(page.alive.map(({ id }) => id));
}

/**
 * Reads the counts of a namespace that is too large for the roster.
 * @param {Roster} roster
 * @param {AbortSignal} signal
 */
async function readServices(roster, signal) {
  const services = [];
  let cursor;
  for (let pages = 0; pages < MAX_SERVICE_PAGES; pages++) {
    /** @type {ServicesPage} */
    const page = await request('v1/services', { query: { ns: store.ns, limit: PAGE_SIZE, cursor }, signal });
    services.push(...page.services);
    cursor = page.next_cursor;
    if (!cursor) break;
  }
  if (roster !== store.roster) return;
  // The node does not count leases without a service, so those of the roster stand in for them.
  services.push({ service: '', revision: 0, ...countStates(roster.sorted().filter(({ service }) => !service)) });
  store.services = cursor ? null : services;
  const total = services.reduce((sum, { alive, draining, held }) => sum + alive + draining + held, 0);
  if (cursor || total > 0.9 * MAX_IDS) return;
  // All may fit again. The past would overflow once more, so only the present is read.
  details.abort();
  restartStream(false);
}

/** Reads a new roster and follows it. The old one is shown until the new one is complete. */
function restartStream(withPast = true) {
  stream.abort();
  stream = new AbortController();
  loadedSpanMs = Math.max(HOUR_MS, store.spanMs);
  /** @type {Roster | null} */
  let roster = null;
  let nextLoadAt = 0;
  poll(stream.signal, RECONNECT_MS, async (signal) => {
    if (store.statusFailure || (!roster && performance.now() < nextLoadAt)) return;
    let error = new ApiError(0, { detail: 'the stream of events has ended' });
    try {
      if (!roster) {
        nextLoadAt = performance.now() + RELOAD_PAUSE_MS;
        roster = await (withPast ? loadKeptPast(signal) : loadPresent(signal));
        withPast = true;
        showRoster(roster);
      }
      await followEvents(roster, signal);
    } catch (caught) {
      error = asApiError(caught);
    }
    if (signal.aborted) return;
    if (error.code === 'compacted') store.roster = roster = null;
    store.streamFailure = { error, since: store.streamFailure?.since ?? unknownSince() ?? now() };
  });
}

/** @param {Roster} roster */
function showRoster(roster) {
  store.roster = roster;
  store.services = null;
  store.awaited = null;
  flappingDueAt = 0;
  details.abort();
  details = new AbortController();
  poll(details.signal, DETAILS_EVERY_MS, readDetails);
  fitSpan();
  redraw();
}

/**
 * Reads the whole span, or as much of it as the node keeps.
 * @param {AbortSignal} signal
 */
async function loadKeptPast(signal) {
  /** @type {Query} */
  let moment = { at: new Date(now() - loadedSpanMs).toISOString() };
  // A busy node drops its oldest events while they are read, so the last attempt skips some.
  for (const skipped of [0, 0, PAGE_SIZE]) {
    try {
      if (skipped) moment = { at_revision: Number(moment.at_revision) + skipped };
      return await loadRoster(moment, signal);
    } catch (caught) {
      const { code, problem } = asApiError(caught);
      if (code !== 'compacted') throw caught;
      if (!problem.oldest_revision) break;
      moment = { at_revision: problem.oldest_revision - 1 };
    }
  }
  return loadPresent(signal);
}

/** @param {AbortSignal} signal */
async function loadPresent(signal) {
  // A time in the future means the present, with all pages as of one revision.
  const roster = await loadRoster({ at: new Date(now() + HOUR_MS).toISOString() }, signal);
  roster.keptSince = now();
  return roster;
}

/**
 * Reads who lived at a moment, and what has happened since.
 * @param {Query} moment
 * @param {AbortSignal} signal
 */
async function loadRoster(moment, signal) {
  const roster = new Roster();
  let cursor;
  do {
    /** @type {AlivePage} */
    const page = await request('v1/alive', { query: { ns: store.ns, ...moment, fields: LEASE_FIELDS, limit: PAGE_SIZE, cursor }, signal });
    for (const lease of page.alive) roster.putLease(lease);
    roster.revision = page.revision;
    cursor = page.next_cursor;
  } while (cursor && !roster.truncated);
  const firstEventAt = await replayEvents(roster, signal);
  if (!moment.at) roster.keptSince = Math.max(roster.keptSince, firstEventAt);
  return roster;
}

/**
 * Brings a roster up to the present, and returns the time of the first event. It reads
 * pages, since a stream does not say where the past ends, and half of the past must not
 * be shown as the present.
 * @param {Roster} roster
 * @param {AbortSignal} signal
 */
async function replayEvents(roster, signal) {
  /** @type {AlivePage} */
  const present = await request('v1/alive', { query: { ns: store.ns, fields: 'id', limit: 1 }, signal });
  let firstEventAt = now();
  try {
    while (roster.revision < present.revision) {
      /** @type {EventPage} */
      const page = await request('v1/watch', { query: { ns: store.ns, after: roster.revision, wait_ms: 0 }, signal });
      if (page.next <= roster.revision) break;
      if (page.events.length) firstEventAt = Math.min(firstEventAt, Date.parse(page.events[0].at));
      for (const event of page.events) roster.applyEvent(event);
      roster.revision = page.next;
    }
  } catch (caught) {
    // A node without a leader answers too_stale when it has no more events.
    if (asApiError(caught).code !== 'too_stale') throw caught;
  }
  return firstEventAt;
}

/**
 * Applies the stream's events until it ends.
 * @param {Roster} roster
 * @param {AbortSignal} signal
 */
async function followEvents(roster, signal) {
  if (store.awaited) store.awaited.overdueAt = performance.now() + REVISION_WITHIN_MS; // A new stream has its first bookmark later.
  for await (const events of watchEvents({ ns: store.ns, after: roster.revision }, signal)) {
    store.streamFailure = null;
    for (const event of events) {
      // A browser gets a snapshot in place of 410: its position is too old, or of another cluster.
      if (event.type === 'snapshot') throw new ApiError(410, { code: 'compacted', detail: 'the last position is no longer kept' });
      roster.applyEvent(event);
      if (event.type === 'bookmark') continue;
      if (event.lease && roster.instances.get(event.id)?.certificate) flappingDueAt = 0;
      publishEvent(event);
    }
    redrawWithin(EVENTS_DRAWN_WITHIN_MS);
  }
}
