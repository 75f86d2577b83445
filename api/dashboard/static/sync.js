// Keeps the store up to date, with one small request a second. No connection stays open,
// since a browser has only six for all its windows on HTTP/1.1.

import { UNKNOWN_MS, asApiError, now, poll, request, requestWithHeaders } from './api.js';
import { currentRoute } from './router.js';
import { currentTrouble, emptyState, may, store, unansweredSince } from './store.js';
import { watchHealth } from './title.js';

/** @import { ApiError } from './api.js' */
/** @import { SilentPage } from './wire.js' */

const STATUS_EVERY_MS = 1000;
const STATUS_TIMEOUT_MS = 6000;
/** An expired lease keeps its empty ring this long. It would look alive until the view reads its end. */
const RUN_OUT_MS = 4000;
const CLUSTER_EVERY_MS = 3000;
const VIEW_EVERY_MS = 2000;

let session = new AbortController();

/** Ends all requests, and forgets what they brought. */
export function stopSync() {
  session.abort();
  Object.assign(store, emptyState());
}

/**
 * Follows store.ns with the current token.
 * @param {() => void} onAdmitted is called when the node has first said what the token may do
 */
export function startSync(onAdmitted) {
  stopSync();
  session = new AbortController();
  watchHealth(session.signal);
  poll(session.signal, STATUS_EVERY_MS, async (signal) => {
    try {
      if (!store.access) {
        await readAccess(signal);
        onAdmitted();
        if (signal.aborted) return;
        poll(session.signal, CLUSTER_EVERY_MS, readCluster);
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

/**
 * Repeats the read of the open view. While it fails or hangs, currentTrouble says so, and thus
 * the band, the title and the view's own words.
 * @param {AbortSignal} signal
 * @param {string} what follows "sends no" in the band
 * @param {(signal: AbortSignal) => Promise<ApiError | null>} read returns why it failed
 */
export function pollView(signal, what, read, everyMs = VIEW_EVERY_MS) {
  /** @type {NonNullable<typeof store.view>} */
  const view = { what, everyMs, readAt: 0, askedAt: Infinity, error: null };
  store.view = view;
  signal.addEventListener('abort', () => (store.view = null));
  poll(signal, everyMs, async (turn) => {
    view.askedAt = performance.now();
    const error = await read(turn);
    if (!turn.aborted) Object.assign(view, { error, askedAt: Infinity, readAt: error ? view.readAt : now() });
  });
}

/** @param {AbortSignal} signal */
async function readAccess(signal) {
  const access = await request('v1/access', { signal });
  store.node = await request('v1/node', { signal });
  store.nodeId = store.node?.id ?? '';
  store.access = access;
  store.blocked = null; // Some proxies respond with 404 while they have no node.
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
  const time = now();
  store.nodeId = headers.get('Rollcall-Node') ?? '';
  store.leader = headers.get('Rollcall-Leader') ?? '';
  store.stalenessMs = Number(headers.get('Rollcall-Staleness-Ms') ?? UNKNOWN_MS);
  const currentAt = time - store.stalenessMs;
  // The time of a view that stands still would otherwise waver with each round trip.
  if (store.stalenessMs !== UNKNOWN_MS && Math.abs(currentAt - store.currentAt) > 500) store.currentAt = currentAt;
  const runOut = [...store.silent].filter(([, { expiresAt }]) => expiresAt < time + STATUS_EVERY_MS / 4 && time - expiresAt < RUN_OUT_MS);
  store.silent = new Map(body.silent.map(({ id, epoch, expires_in_ms }) => [id, { epoch, expiresAt: time + expires_in_ms }]));
  for (const [id, silence] of runOut) if (!store.silent.has(id)) store.silent.set(id, silence);
  store.silentTotal = body.total;
}

/**
 * Reads the cluster only while the page has a use for it.
 * @param {AbortSignal} signal
 */
async function readCluster(signal) {
  if (store.statusFailure) return;
  const needed = currentTrouble() === 'no-quorum' || Boolean(currentRoute().view === 'alive' && store.health?.summary?.overview.counts.held);
  store.cluster = needed && may('cluster:read') ? await request('v1/cluster', { signal }) : null;
  store.clusterReadAt = now();
}
