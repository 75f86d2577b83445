// The overview: who is alive, service by service, and why someone is not.

import { now } from './api.js';
import { emptyView } from './connect.js';
import { RingField, pager } from './field.js';
import { SERVICES_PER_PAGE, groupInstances, matchesFind, serviceName } from './groups.js';
import { href } from './router.js';
import { axis, legend, lineGrid, newLayout } from './rows.js';
import { spanPicker } from './shell.js';
import { currentTrouble, store, unknownSince } from './store.js';
import { announceDeaths, instanceSentence, serviceWords, summary } from './summary.js';
import { announce, copyText, html, isPhone, isShortcut, nothing, redraw, redrawAndFocus, redrawWithin, reducedMotion, repeat } from './ui.js';
import { formatCount, formatMinute, spanWords } from './words.js';

/** @import { Group, Grouping } from './groups.js' */
/** @import { Instance, Roster } from './roster.js' */
/** @import { Layout } from './rows.js' */

const ARC_REDRAW_MS = 150;
/** Ids that ended before the span began leave the page within this time. */
const REGROUP_MS = 5000;

/** @param {string} id */
const rowSelector = (id) => `.row[data-id="${CSS.escape(id)}"]`;

/**
 * @param {import('./router.js').Route} _route
 * @param {AbortSignal} signal
 */
export function openOverview(_route, signal) {
  const overview = new Overview();
  addEventListener('keydown', (event) => overview.handleKey(event), { signal });
  announceDeaths(signal);
  return () => overview.render();
}

class Overview {
  openId = '';
  focusId = '';
  /** The page of services. */
  #page = 0;
  /** @type {Map<string, RingField>} The fields of the services on this page. */
  #fields = new Map();
  /** @type {{inputs: unknown[], grouping: Grouping} | null} */
  #cached = null;

  render() {
    const { roster } = store;
    const trouble = currentTrouble();
    if (!roster?.instances.size && trouble) return html`<h1>Who is alive is not known</h1>`;
    // Until the node has said how old its view is, the roster cannot be called the present.
    if (!roster || (!trouble && !store.currentAt)) return html`<h1 class="soft">Reading who is alive…</h1>`;
    if (!roster.instances.size && !roster.truncated && !store.find && !store.spanChosen) return emptyView();
    if (store.silent.size && !trouble && !reducedMotion()) redrawWithin(ARC_REDRAW_MS);

    const grouping = this.#group(roster);
    const groups = this.#groupsOfPage(grouping.groups);
    const layout = newLayout(groups, roster.keptSince);
    const services = { page: this.#page, size: SERVICES_PER_PAGE, total: grouping.groups.length, noun: 'services' };
    return html`${summary(roster, grouping, (instance) => this.#reveal(instance))}
      ${layout.scale.knownFrom ? html`<p class="soft caveat">What happened before ${formatMinute(roster.keptSince)} is no longer kept.</p>` : nothing}
      <p class="caveat" aria-live="polite">${findResult(roster, grouping.found)}</p>
      <div class="overview-bar">${spanPicker()}${legend(layout)}</div>
      ${pager(services, (page) => (this.#page = page))}
      ${axis(layout)}
      ${repeat(groups, ({ service }) => service, (group) => this.#section(group, layout))}
      <p class="note key-help">
        <kbd>/</kbd> finds, arrows move, <kbd>Enter</kbd> opens, <kbd>Esc</kbd> closes,
        <kbd>n</kbd> and <kbd>p</kbd> go from death to death, <kbd>c</kbd> copies the sentence.
      </p>`;
  }

  /** @param {Instance} instance */
  toggle(instance) {
    if (instance.id === this.openId) this.#close();
    else this.#reveal(instance);
  }

  /** @param {KeyboardEvent} event */
  handleKey(event) {
    const { roster } = store;
    if (!roster || store.prompt || !isShortcut(event)) return;
    const selected = roster.instances.get(this.openId || this.focusId);
    switch (event.key) {
      case 'n':
      case 'p':
        this.#revealDeath(this.#group(roster).deaths, event.key === 'n' ? 1 : -1);
        break;
      case 'c':
        if (selected) copyText(instanceSentence(selected));
        break;
      case 'Escape':
        if (this.openId) this.#close();
        else store.find = '';
        redraw();
    }
  }

  /**
   * Groups the roster again only if the result may differ, since that visits every id.
   * @param {Roster} roster
   */
  #group(roster) {
    const from = Math.ceil(((unknownSince() ?? now()) - store.spanMs) / REGROUP_MS) * REGROUP_MS;
    const choice = { from, find: store.find, openId: this.openId, flapping: store.flapping, phone: isPhone() };
    const inputs = [roster, roster.version, ...Object.values(choice)];
    if (!this.#cached?.inputs.every((input, index) => input === inputs[index])) {
      this.#cached = { inputs, grouping: groupInstances(roster, choice) };
    }
    return this.#cached.grouping;
  }

  /**
   * Returns the groups of the current page, and keeps a field for exactly these.
   * @param {Group[]} all
   */
  #groupsOfPage(all) {
    if (this.#page * SERVICES_PER_PAGE >= all.length) this.#page = 0;
    const groups = all.slice(this.#page * SERVICES_PER_PAGE, (this.#page + 1) * SERVICES_PER_PAGE);
    const newField = () => new RingField((instance) => this.#reveal(instance));
    this.#fields = new Map(groups.map(({ service }) => [service, this.#fields.get(service) ?? newField()]));
    return groups;
  }

  /**
   * @param {Group} group
   * @param {Layout} layout
   */
  #section(group, layout) {
    return html`<section class="service">
      <header><h2>${serviceName(group.service)}</h2> <p class="soft">${serviceWords(group)}</p></header>
      ${lineGrid(group.lines, layout, this)}${this.#fields.get(group.service)?.render(group)}
    </section>`;
  }

  /**
   * Opens the notice of an instance, wherever the search or the page has left it.
   * @param {Instance} instance
   */
  #reveal(instance) {
    if (!store.roster) return;
    this.openId = this.focusId = instance.id;
    if (!matchesFind(instance, store.find)) store.find = '';
    const place = this.#group(store.roster).groups.findIndex(({ service }) => service === instance.service);
    this.#page = Math.floor(Math.max(0, place) / SERVICES_PER_PAGE);
    redrawAndFocus(rowSelector(instance.id));
    document.querySelector('.notice')?.scrollIntoView({ block: 'nearest' });
    announce(instanceSentence(instance));
  }

  /**
   * @param {Instance[]} deaths
   * @param {1 | -1} step
   */
  #revealDeath(deaths, step) {
    const current = deaths.findIndex(({ id }) => id === this.openId);
    const next = deaths.at(current < 0 ? Math.min(step, 0) : (current + step) % deaths.length);
    if (next) this.#reveal(next);
    else announce(`Nobody died ${spanWords(store.spanMs)} and is still gone.`);
  }

  /** Closes the notice. The focus returns to its line, or to the ring that the line becomes. */
  #close() {
    const id = this.openId;
    this.openId = '';
    redrawAndFocus(rowSelector(id));
    for (const field of this.#fields.values()) field.focusRing(id);
  }
}

/**
 * @param {Roster} roster
 * @param {number} found
 */
function findResult(roster, found) {
  const text = store.find.trim();
  if (!text) return nothing;
  if (found) return `${formatCount(found, 'id matches', 'ids match')} “${text}”.`;
  const complete = !roster.truncated && !currentTrouble() && roster.keptSince < now() - store.spanMs;
  const words = complete ? `Nobody is called ${text}, and nobody was ${spanWords(store.spanMs)}.` : `This page does not know ${text}.`;
  return html`${words} <a href=${href('lease', text)}>Ask ${store.nodeId} about it</a>`;
}
