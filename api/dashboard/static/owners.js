// The view Presence: the lists of people, devices and rooms, and the page of each.

import { outageStrip } from './outages.js';
import { openThingList } from './thing-list.js';
import { openThingPage, partsSection } from './thing-page.js';

/** @import { Route } from './router.js' */

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function openPresence(route, signal) {
  const kind = route.view === 'rooms' ? 'room' : route.view === 'devices' ? 'device' : 'person';
  if (!route.id) return openThingList(route, signal, { kind, title: 'Presence', lead: '' });
  return openThingPage(route, signal, { kind, body: (thing) => [outageStrip(thing.history), partsSection(route, thing, { title: kind === 'room' ? 'People' : 'Rooms', none: 'None.' })] });
}
