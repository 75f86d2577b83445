// The instances of a service, one to a row, with their children beneath them.

import { request } from './api.js';
import { notice } from './notice.js';
import { pageLinks, pageOffset } from './paging.js';
import { Reading, errorSentence, refusalOf } from './parts.js';
import { withParams } from './router.js';
import { axisLabels, instanceRow, legend, newList, windowScale } from './rows.js';
import { keyHelp, selection } from './selection.js';
import { hostAndPort } from './snippets.js';
import { spanStart } from './span.js';
import { shownState } from './store.js';
import { contentWidth, html, nothing, redraw, repeat } from './ui.js';
import { withoutIsolates } from './visible.js';
import { isWatcher } from './watched.js';
import { LIVE, formatCount, formatNumber, isDead, isLive, liveStateName, quote, stateName, zoneName } from './words.js';

/** @import { Instance, Instances } from './browse.js' */
/** @import { Scale } from './lines.js' */
/** @import { Route } from './router.js' */
/** @typedef {{idWidth: number, scale: Scale}} Layout */

const PAGE_SIZE = 50;
const CHILDREN_STEP = 20;
/** Each unfolded parent costs a request in every poll. */
const MAX_UNFOLDED = 5;
const INDENT = 20;
/** Below this width the address, the state and the tags go under the line. */
const WIDE = 1100;
const DETAILS_WIDTH = 600;

/** @type {Record<string, string[]>} The states that each filter selects, in the order of the filters. */
const FILTERS = {
  all: [...LIVE, 'expired', 'failed', 'evicted', 'left'],
  current: LIVE,
  dead: ['expired', 'failed', 'evicted'],
  ...Object.fromEntries([...LIVE, 'left'].map((state) => [state, [state]])),
};

export class InstanceList {
  /** @type {Reading<Instances>} */
  page = new Reading();
  /** Applies unless the address names a state. */
  defaultFilter = 'current';
  /** @type {Map<string, {offset: number, page: Reading<Instances>}>} The children of the unfolded parents. */
  #unfolded = new Map();
  /** An instance counts only its live children, so those of an ended one are counted when it is opened. */
  #ended = { parent: '', children: 0 };
  /** @type {AbortSignal | undefined} */
  #signal;

  /** @param {Route} route */
  constructor(route) {
    this.route = route;
  }

  /**
   * @param {Route} route
   * @param {AbortSignal} signal
   */
  async read(route, signal) {
    this.route = route;
    this.#signal = signal;
    const query = { state: statesOf(this.#filter).join(), tag: route.params.get('tag'), things: route.id ? true : null, offset: pageOffset(route, PAGE_SIZE), limit: PAGE_SIZE };
    const page = this.page.update(this.#request(`v1/instances?service=${encodeURIComponent(route.id)}`, query));
    await Promise.all([page, refusalOf(this.#countEndedChildren()), ...[...this.#unfolded.keys()].map((id) => this.#readChildren(id))]);
    return this.page.error?.status === 400 ? null : this.page.error; // A bad filter is reported beside it.
  }

  get #filter() {
    return this.route.params.get('state') || this.defaultFilter;
  }

  get #listsWatchers() {
    return isWatcher({ service: this.route.id });
  }

  async #countEndedChildren() {
    const opened = this.page.value?.instances.find(({ id }) => id === selection.openId);
    if (!opened || isLive(opened) || opened.id === this.#ended.parent) return;
    const { total } = await this.#request('v1/instances', { parent: opened.id, limit: 1 });
    this.#ended = { parent: opened.id, children: total };
  }

  /**
   * @param {string} path
   * @param {import('./api.js').Query} query
   */
  #request(path, query) {
    return request(path, { query: { ns: this.route.ns, since: new Date(spanStart(this.route)).toISOString(), ...query }, signal: this.#signal });
  }

  /** @param {string} parent */
  async #readChildren(parent) {
    const children = this.#unfolded.get(parent);
    await children?.page.update(this.#request('v1/instances', { parent, offset: children.offset, limit: CHILDREN_STEP }));
  }

  /**
   * @param {string} parent
   * @param {number | null} offset of the children to show, or null to fold them
   */
  #unfold(parent, offset) {
    if (offset === null) this.#unfolded.delete(parent);
    else this.#unfolded.set(parent, { offset, page: this.#unfolded.get(parent)?.page ?? new Reading() });
    for (const id of [...this.#unfolded.keys()].slice(0, -MAX_UNFOLDED)) this.#unfolded.delete(id);
    redraw();
    this.#readChildren(parent).then(redraw);
  }

  render() {
    const { value, error } = this.page;
    const title = this.#listsWatchers ? 'Watchers' : 'Instances';

    return html`<section class="instances ${this.#listsWatchers ? 'watchers' : ''}" aria-label=${title}>
      <header class="section-bar"><h2>${title}</h2>${stateFilter(this.#filter, value?.states ?? {})}${tagFilter(this.route, value?.instances ?? [])}</header>
      ${value && error?.status !== 400 ? this.#table(value) : html`<p class="list-empty soft">${error ? errorSentence(error) : 'Loading…'}</p>`}
    </section>`;
  }

  /** @param {Instances} page */
  #table({ instances, total, window }) {
    const links = pageLinks(this.route, total, PAGE_SIZE);
    if (!instances.length) return total ? links : noInstances(this.route);
    const room = contentWidth() >= WIDE ? contentWidth() - DETAILS_WIDTH : contentWidth();
    const longest = Math.max(...instances.map(({ id }) => id.length));
    const idWidth = Math.round(Math.min(room * 0.55, Math.max(170, longest * 8.4 + 24)));
    const scale = windowScale(window, room - idWidth);
    return html`<div class=${contentWidth() >= WIDE ? '' : 'stacked'} .style=${`--id: ${idWidth}px; --line-width: ${scale.width}px`}>
        <div class="axis instance-axis" aria-hidden="true">
          <span>${zoneName()}</span>${axisLabels(scale)}<span class="row-details"><span>State</span><span>Address</span><span>Tags</span></span>
        </div>
        ${this.#rows(instances, { idWidth, scale })}
      </div>
      ${links}${legend()}${keyHelp()}`;
  }

  /**
   * @param {Instance[]} instances
   * @param {Layout} layout
   * @param {string} parent if they are children
   * @returns {unknown}
   */
  #rows(instances, layout, parent = '') {
    const list = newList(instances, layout.idWidth, layout.scale, parent && `${parent} `);
    /** @param {Instance} instance */
    const item = (instance) => html`<li>
      ${instanceRow(instance, list, { cells: details(instance, this.route.id) })}
      ${list.prefix + instance.id === selection.openId ? notice(instance) : nothing}
      ${parent ? nothing : this.#children(instance, layout)}
    </li>`;
    return html`<ul class="instance-rows">${repeat(instances, ({ id }) => id, item)}</ul>`;
  }

  /**
   * @param {Instance} parent
   * @param {Layout} layout
   */
  #children({ id, children: live }, { idWidth, scale }) {
    const unfolded = this.#unfolded.get(id);
    const children = unfolded?.page.value?.total ?? live ?? (id === this.#ended.parent ? this.#ended.children : 0);
    if (!children && !unfolded) return nothing;
    const label = formatCount(children, 'child', 'children');
    const { value, error } = unfolded?.page ?? {};
    return html`<div class="children">
      <button type="button" class="link fold" aria-expanded=${Boolean(unfolded)} aria-label="${label} of ${id}"
        @click=${() => this.#unfold(id, unfolded ? null : 0)}>${label}</button>
      ${value ? this.#rows(value.instances, { idWidth: idWidth - INDENT, scale }, id) : nothing}
      ${error ? html`<p class="note end">${errorSentence(error)}</p>` : nothing}
      ${value && unfolded ? this.#childPages(id, unfolded.offset, value.total) : nothing}
    </div>`;
  }

  /**
   * @param {string} parent
   * @param {number} offset
   * @param {number} total
   */
  #childPages(parent, offset, total) {
    if (!offset && total <= CHILDREN_STEP) return nothing;
    const next = offset + CHILDREN_STEP;
    return html`<div class="actions page-links">
      <button type="button" ?disabled=${!offset} @click=${() => this.#unfold(parent, offset - CHILDREN_STEP)}>Previous children</button>
      <button type="button" ?disabled=${next >= total} @click=${() => this.#unfold(parent, next)}>Next children</button>
      <span class="note">${formatNumber(Math.min(total, offset + 1))} to ${formatNumber(Math.min(total, next))} of ${formatNumber(total)}</span>
    </div>`;
  }
}

/**
 * @param {Instance} instance
 * @param {string} service of the page; a child may belong to another
 */
function details(instance, service) {
  const { tags = [], certificate, check } = instance;
  const state = shownState(instance);
  const reason = state === 'failed' ? certificate?.reason : check?.output;
  const name = isLive(instance) ? liveStateName(instance.state, state) : stateName(state, instance.pinged);
  const words = state === 'unknown' ? `was ${stateName(instance.state)}` : name + (reason ? `: ${quote(reason)}` : '');
  const colour = isDead(instance) || state === 'critical' || state === 'silent' ? 'end' : state === 'held' ? 'held' : '';
  const address = hostAndPort(instance);
  return html`<span class="row-details">
    <span class=${colour} title=${words} aria-hidden="true">${words}</span>
    <code title=${address}>${address}</code>
    <span title=${tags.join(', ')}>${instance.service !== service && instance.service ? `in ${instance.service} ` : ''}${
      tags.map((tag) => html`<span class="lease-tag">${tag}</span> `)}</span>
  </span>`;
}

/** @param {string} filter */
const statesOf = (filter) => (Object.hasOwn(FILTERS, filter) ? FILTERS[filter] : filter.split(','));

/**
 * Offers the filters that select something. Without ended instances, "current" is the same as "all".
 * @param {string} filter
 * @param {Record<string, number>} states
 */
function stateFilter(filter, states) {
  /** @param {string} name */
  const count = (name) => statesOf(name).reduce((sum, state) => sum + (Number(states[state]) || 0), 0);
  const noneEnded = count('current') === count('all');
  const chosen = filter === 'current' && noneEnded ? 'all' : filter;
  const useful = Object.keys(FILTERS).filter((name) => count(name) && (name !== 'current' || !noneEnded));
  return html`<div class="spans" role="group" aria-label="State">
    ${[...new Set(['all', ...useful, chosen])].map((state) => html`
      <a href=${withParams({ state, page: '' })} aria-current=${state === chosen ? 'true' : nothing}>${stateName(state)} ${formatNumber(count(state))}</a>`)}
  </div>`;
}

/**
 * @param {Route} route
 * @param {Instance[]} instances whose tags are suggested
 */
function tagFilter({ params }, instances) {
  const chosen = params.get('tag') ?? '';
  const tags = [...new Set(instances.flatMap((instance) => instance.tags ?? []))].sort().slice(0, PAGE_SIZE);
  /** @param {Event} event */
  const apply = ({ target }) => (location.hash = withParams({ tag: withoutIsolates(/** @type {HTMLInputElement} */ (target).value).trim(), page: '' }));
  return html`<div class="list-filter">
    <label>Tag <input name="tag" list="tags" placeholder="any" autocomplete="off" autocapitalize="off" .value=${chosen} @change=${apply} /></label>
    <datalist id="tags">${tags.map((tag) => html`<option value=${tag}></option>`)}</datalist>
    ${chosen ? html`<a href=${withParams({ tag: '', page: '' })}>Any tag</a>` : nothing}
  </div>`;
}

/** @param {Route} route */
function noInstances({ id: service, params }) {
  const noun = isWatcher({ service }) ? 'watcher' : 'instance';
  if ((params.get('state') ?? 'all') === 'all' && !params.get('tag')) return html`<p class="list-empty soft">It has had no ${noun} in this time.</p>`;
  return html`<p class="list-empty soft">No ${noun} matches. <a href=${withParams({ state: 'all', tag: '', page: '' })}>Show all</a></p>`;
}
