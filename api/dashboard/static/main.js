// Starts the page, and opens the view that the address names.

import { onUnauthenticated, setToken } from './api.js';
import { troubleBand } from './band.js';
import { openCluster } from './cluster.js';
import { openConnect } from './connect.js';
import { openDemo } from './demo.js';
import { openEvents } from './events.js';
import { openIncidents } from './incidents.js';
import { openMail } from './mail.js';
import { openNamespaces } from './namespaces.js';
import { openOverview } from './overview.js';
import { viewHead, waitingView } from './parts.js';
import { DEFAULT_NAMESPACE, currentRoute, href } from './router.js';
import { openSearch } from './search.js';
import { openService } from './service.js';
import { foldTools, pageHeader, unfoldTools } from './shell.js';
import { currentTrouble, showPrompt, store } from './store.js';
import { startSync, stopSync } from './sync.js';
import { showTitle } from './title.js';
import { explainRefusal, tokenPrompt } from './token.js';
import { html, isShortcut, mountPage, redraw, redrawAndFocus } from './ui.js';

/** @import { Route, View } from './router.js' */

const loadPresence = async () => (await import('./owners.js')).openPresence;

/**
 * Opening a view starts its requests, which end with the signal, and returns its template.
 * @type {Record<View, (route: Route, signal: AbortSignal) => () => unknown>}
 */
const VIEWS = {
  alive: openOverview,
  incidents: openIncidents,
  availability: onDemand('Availability', async () => (await import('./availability.js')).openAvailability),
  jobs: onDemand('Jobs', async () => (await import('./jobs.js')).openJobs),
  service: openService,
  lease: onDemand('Lease', async () => (await import('./lease.js')).openLease),
  events: openEvents,
  machines: onDemand('Machines', async () => (await import('./machines.js')).openMachines),
  instances: onDemand('Instances', async () => (await import('./machines.js')).openInstances),
  locks: onDemand('Locks', async () => (await import('./locks.js')).openLocks),
  owners: onDemand('People', loadPresence),
  devices: onDemand('Devices', loadPresence),
  rooms: onDemand('Rooms', loadPresence),
  namespaces: openNamespaces,
  search: openSearch,
  mail: openMail,
  cluster: openCluster,
  connect: openConnect,
};

let route = currentRoute();
let viewLifetime = new AbortController();
/** @type {{view: () => unknown, demo: (() => unknown) | null} | null} */
let opened = null;

function page() {
  showTitle();
  if (store.prompt) return html`${pageHeader(route)}<main tabindex="-1">${tokenPrompt(useToken)}</main>`;
  // Until the node has said how old its view is, nothing can be called the present.
  const view = store.currentAt || currentTrouble() ? opened?.view() : null;
  return html`${pageHeader(route)}${troubleBand()}
    <main tabindex="-1">${opened?.demo?.()}${view ?? html`<h1 class="soft">Asking the node…</h1>`}</main>`;
}

/**
 * Returns a view whose script is fetched when it is first opened.
 * @param {string} title
 * @param {() => Promise<typeof VIEWS.jobs>} load
 * @returns {typeof VIEWS.jobs}
 */
function onDemand(title, load) {
  /** @type {typeof VIEWS.jobs | undefined} */
  let loaded;

  return (viewRoute, signal) => {
    if (loaded) return loaded(viewRoute, signal);

    /** @type {() => unknown} */
    let view = () => waitingView(title, null);
    load().then(
      (open) => {
        loaded = open;
        if (!signal.aborted) view = open(viewRoute, signal);
      },
      // A browser may remember a failed import until the page is reloaded.
      () => (view = () => viewHead(title, 'This view could not be loaded. Reload the page.')),
    ).then(redraw);
    return () => view();
  };
}

function closeView() {
  viewLifetime.abort();
  opened = null;
  redraw();
}

function openView() {
  closeView();
  viewLifetime = new AbortController();
  const { signal } = viewLifetime;
  opened = { view: VIEWS[route.view](route, signal), demo: store.node?.demo ? openDemo(signal) : null };
}

/** @param {() => void} onAdmitted */
function connect(onAdmitted) {
  closeView();
  store.ns = route.ns;
  store.prompt = null;
  startSync(onAdmitted);
}

/** @param {string} token */
function useToken(token) {
  setToken(token);
  connect(() => {
    // Unless the address names a namespace, a bound token begins in one that it may read.
    const allowed = store.access?.token?.namespaces;
    if (route.ns === DEFAULT_NAMESPACE && allowed?.length && !allowed.includes(route.ns)) {
      history.replaceState(null, '', href(route.view, route.id, allowed[0], Object.fromEntries(route.params)));
      route = currentRoute();
      store.ns = route.ns;
    }
    openView();
  });
}

onUnauthenticated((error) => {
  store.nodeId = error.nodeId || store.nodeId;
  const refusal = explainRefusal(error);
  setToken('');
  closeView();
  stopSync();
  showPrompt(refusal);
});

addEventListener('hashchange', () => {
  const before = route;
  route = currentRoute();
  if (store.prompt && !store.access) return;
  store.prompt = null;
  if (route.ns !== store.ns) connect(openView);
  else if (store.access) openView();
  if (route.view === 'search' && document.activeElement?.id === 'find') return;
  foldTools();
  redrawAndFocus('main');
  if (route.view !== before.view || route.id !== before.id || ['page', 'cursor'].some((name) => route.params.get(name) !== before.params.get(name))) scrollTo(0, 0);
});

addEventListener('keydown', (event) => {
  if (event.key !== '/' || !isShortcut(event)) return;
  event.preventDefault();
  unfoldTools();
});

connect(openView);
mountPage(page);
