// The view Presence: the lists of people, devices and rooms, and the page of each.

import { now, request } from './api.js';
import { fact } from './lease-facts.js';
import { outageStrip } from './outages.js';
import { WaitingMail, waitWords } from './owner-mail.js';
import { href } from './router.js';
import { credentialsNote, hostAndPort, rollcallCommand, snippet } from './snippets.js';
import { currentTrouble, tense } from './store.js';
import { openThingList } from './thing-list.js';
import { openThingPage, partsSection } from './thing-page.js';
import { countKind, reasonWords, timeWords } from './things.js';
import { html, nothing } from './ui.js';
import { formatMoment, formatNumber } from './words.js';

/** @import { Route, View } from './router.js' */
/** @import { Description, KindCount, Thing } from './thing.js' */
/** @import { Columns } from './things.js' */
/** @import { Lease } from './wire.js' */
/** @typedef {{status?: string, waiting?: number, devices: (Lease & {idle?: boolean})[]}} Owner */

const MAX_DEVICES = 20;
/** Longer ids are made by programs, and tell people nothing. */
const READABLE_ID = 40;

/** @param {Thing} owner */
const lastSeen = ({ state, since }) => (state === 'offline' ? timeWords(since) : state === 'online' && !currentTrouble() ? 'now' : '');

/** @type {Columns} */
const MAIL_COLUMN = { Mail: ({ waiting, mail_hidden: hidden }) => (waiting ? waitWords(waiting) : hidden && 'hidden') };

/** @type {Columns} */
const ROOM_COLUMNS = { People: ({ count }) => count && formatNumber(count), Since: ({ since }) => timeWords(since) };

/** @type {{view: View, kind: string, title: string, lead: string, columns: Columns}[]} */
const LISTS = [
  {
    view: 'owners',
    kind: 'person',
    title: 'People',
    lead: 'A person is online while one of their devices is connected, and stays listed for 30 days.',
    columns: { 'Last seen': lastSeen, Devices: ({ count }) => count && formatNumber(count), ...MAIL_COLUMN, Details: reasonWords },
  },
  {
    view: 'devices',
    kind: 'device',
    title: 'Devices',
    lead: 'A device has its name as both id and owner. An offline one stays listed for 30 days.',
    columns: { 'Last seen': lastSeen, Service: ({ service }) => service, ...MAIL_COLUMN, Details: reasonWords },
  },
  { view: 'rooms', kind: 'room', title: 'Rooms', lead: 'A room is listed while somebody is in it.', columns: ROOM_COLUMNS },
];

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openPresence(route, signal) {
  const list = LISTS.find(({ view }) => view === route.view) ?? LISTS[0];
  const { kind } = list;

  if (!route.id) return openThingList(route, signal, { ...list, above: (kinds) => kindLinks(route, kinds), empty: (kinds) => emptyHint(route, kind, kinds) });
  if (kind !== 'room') return openOwner(route, signal, kind);

  const none = tense('Nobody is here.');
  return openThingPage(route, signal, { kind, body: (room) => partsSection(route, room, { title: 'People', none, columns: { Details: reasonWords } }) });
}

/** @type {(kinds: KindCount[], kind: string) => number} */
const totalOf = (kinds, kind) => kinds.find((count) => count.kind === kind)?.total ?? 0;

/**
 * Returns the address of a list. People and devices have the same states, so they share their filters.
 * @param {Route} route
 * @param {View} view
 */
function listHref({ view: from, params }, view) {
  const shared = [from, view].includes('rooms') ? [] : ['state', 'q', 'prefix'];
  return href(view, '', undefined, Object.fromEntries(shared.map((name) => [name, params.get(name)])));
}

/**
 * @param {Route} route
 * @param {KindCount[]} kinds
 */
function kindLinks(route, kinds) {
  return html`<nav class="spans presence-kinds" aria-label="Presence">${LISTS.map(({ view, kind, title }) => {
    const { total = 0, trouble = 0, silenced = 0 } = kinds.find((count) => count.kind === kind) ?? {};
    const alarm = trouble > silenced && !currentTrouble() ? html`<span class="end">, ${formatNumber(trouble - silenced)} in trouble</span>` : nothing;
    return html`<a href=${listHref(route, view)} aria-current=${view === route.view ? 'page' : nothing}>${title}${total ? ` ${formatNumber(total)}` : ''}${alarm}</a>`;
  })}</nav>`;
}

/**
 * @param {Route} route
 * @param {string} kind
 * @param {KindCount[]} kinds
 */
function emptyHint(route, kind, kinds) {
  const devices = totalOf(kinds, 'device');
  if (kind === 'person' && devices) return html`<p class="list-empty sentence">See <a href=${listHref(route, 'devices')}>the ${countKind(devices, 'device')}</a>.</p>`;

  const example = kind === 'device'
    ? snippet('Connect a device', 'It is online while the command runs.', rollcallCommand('run --id valve-7 --owner valve-7 -- sleep 60'), 'primary')
    : snippet('Put a person in a room', 'Browsers do this with the JavaScript client.', rollcallCommand('run --id ann-laptop --owner ann --service lobby -- sleep 60'), 'primary');
  return html`<div class="snippets wide">${example}</div>${credentialsNote()}`;
}

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 * @param {string} kind
 */
function openOwner(route, signal, kind) {
  const { id: name, ns } = route;
  const mail = new WaitingMail(name, ns);

  /** @type {(thing: Description, turn: AbortSignal) => Promise<Owner>} */
  const read = async (thing, turn) => {
    /** @type {Owner} */
    const owner = await request(`v1/owners/${encodeURIComponent(name)}`, { query: { ns }, signal: turn });
    await mail.read(owner.waiting ?? 0, thing.mailboxes ?? [], turn);
    return owner;
  };

  /** @type {(thing: Description, owner: Owner) => unknown} */
  const body = (thing, owner) => html`${outageStrip(thing.history)}
    <div class="lease-columns">
      <div>
        ${mail.render()}
        ${partsSection(route, thing, { title: 'Rooms', none: 'In no room.', columns: { People: ROOM_COLUMNS.People } })}
      </div>
      ${ownerFacts(thing, owner)}
    </div>`;

  return openThingPage(route, signal, { kind, read, body });
}

/**
 * @param {Description} thing
 * @param {Owner} owner
 */
function ownerFacts(thing, { devices }) {
  const { kind, name, service, address } = thing;
  const others = devices.filter(({ id }) => id !== name);
  const rest = others.length - MAX_DEVICES;

  return html`<section aria-label="Facts"><h2>${currentTrouble() ? 'Last known' : 'Now'}</h2>
    <dl class="facts">
      ${fact('Last seen', lastSeen(thing) || (thing.state === 'offline' && 'not known'))}
      ${fact('Service', service)}${fact('Address', address && html`<code>${address}</code>`)}
      ${fact('Devices', others.length && [others.slice(0, MAX_DEVICES).map(deviceLine), rest > 0 ? html`<p>and ${formatNumber(rest)} more</p>` : nothing])}
      ${fact('Lease', kind === 'device' && html`<a href=${href('lease', name)}>${name}</a>`)}
      ${fact('Past leases', kind === 'person' && html`<a href=${href('search', '', undefined, { q: name })}>Find them</a>`)}
    </dl>
  </section>`;
}

/**
 * @param {Owner['devices'][number]} device
 * @param {number} index
 */
function deviceLine(device, index) {
  const { id, idle, granted_at: since } = device;
  return html`<div class="device-line">
    <a href=${href('lease', id)}>${id.length <= READABLE_ID ? id : `Device ${index + 1}`}</a>${idle ? ', idle' : ''} <code>${hostAndPort(device)}</code>
    <div class="note">connected at ${formatMoment(since, now())}</div>
  </div>`;
}
