// Folds many like events at about the same time into one row, so that they do not bury the others.

import { eventKind } from './events-words.js';
import { MINUTE_MS, isDeath } from './words.js';

/** @import { LeaseEvent } from './wire.js' */

/** So many like events of one service fold. */
const LEAST_OF_SERVICE = 5;
/** So many like rows fold, whatever their services are. */
const LEAST_ROWS = 10;
/** A burst lasts longer than a minute only while no pause in it is longer than this. */
const PAUSE_MS = 5000;

/**
 * Returns "died" for every death, and the kind of any other event.
 * @param {LeaseEvent} event
 */
export const burstKind = (event) => (isDeath(eventKind(event)) ? 'died' : eventKind(event));

/**
 * Returns the rows of a list: each is one event or a burst. Events and rows have the newest first.
 * @param {LeaseEvent[]} events
 */
export function foldBursts(events) {
  const ofServices = fold(events.map((event) => [event]), LEAST_OF_SERVICE, (event) => `${burstKind(event)} ${event.service}`);
  return fold(ofServices, LEAST_ROWS, burstKind);
}

/**
 * @param {LeaseEvent[][]} rows
 * @param {number} least
 * @param {(event: LeaseEvent) => string} keyOf
 */
function fold(rows, least, keyOf) {
  /** @type {Map<string, {newest: number, oldest: number, rows: LeaseEvent[][]}>} */
  const open = new Map();
  const groups = [];
  for (const row of rows) {
    const key = keyOf(row[0]);
    const time = Date.parse(row[0].at);
    let group = open.get(key);
    if (!group || (group.newest - time > MINUTE_MS && group.oldest - time > PAUSE_MS)) {
      group = { newest: time, oldest: time, rows: [] };
      open.set(key, group);
      groups.push(group);
    }
    group.oldest = time;
    group.rows.push(row);
  }
  /** @type {(a: LeaseEvent, b: LeaseEvent) => number} */
  const newestFirst = (a, b) => b.revision - a.revision;
  return groups.flatMap((group) => (group.rows.length < least ? group.rows : [group.rows.flat().sort(newestFirst)])).sort(([a], [b]) => newestFirst(a, b));
}
