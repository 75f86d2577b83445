// Sorts the roster into services, and decides which ids get a line and which only a ring.

import { isGone, isLive } from './roster.js';

/** @import { Instance, Roster } from './roster.js' */

/**
 * @typedef {{alive: number, draining: number, held: number, gone: number, left: number}} Counts
 *
 * @typedef {object} Group The instances of a service that match the search.
 * @property {string} service
 * @property {Counts} counts
 * @property {Instance[]} members
 * @property {Instance[]} lines
 * @property {Instance[]} rings the members that are simply alive and have no line
 * @property {Instance[]} unseen the members that deserve a line, but found no room
 *
 * @typedef {object} Grouping
 * @property {Group[]} groups
 * @property {Counts} counts of all instances, whatever the search
 * @property {Instance[]} deaths the instances that are gone, newest first
 * @property {number} found
 *
 * @typedef {object} Choice
 * @property {number} from instances that ended earlier are left out
 * @property {string} find
 * @property {string} openId this id always gets a line
 * @property {Set<string>} flapping
 * @property {boolean} phone
 */

export const SERVICES_PER_PAGE = 50;
/** A service with more ids shows those that are simply alive as rings. */
const MAX_SERVICE_LINES = 96;
/** The page has about this many lines at most, since each is a dozen elements. */
const MAX_LINES = 600;

/** @returns {Counts} */
const newCounts = () => ({ alive: 0, draining: 0, held: 0, gone: 0, left: 0 });

/** @param {string} service */
export const serviceName = (service) => service || 'no service';

/**
 * @param {Instance} instance
 * @param {string} find
 */
export function matchesFind({ id, service }, find) {
  const text = find.trim().toLowerCase();
  return !text || id.toLowerCase().includes(text) || service.toLowerCase() === text;
}

/**
 * @param {Roster} roster
 * @param {Choice} choice
 * @returns {Grouping}
 */
export function groupInstances(roster, choice) {
  const shown = roster.sorted().filter(({ id, endedAt }) => endedAt >= choice.from || id === choice.openId);
  const found = shown.filter((instance) => matchesFind(instance, choice.find));
  /** @type {Map<string, Instance[]>} */
  const services = new Map();
  for (const instance of found) {
    const members = services.get(instance.service) ?? [];
    members.push(instance);
    services.set(instance.service, members);
  }
  const room = linesPerService([...services.values()]);
  const groups = [...services]
    .sort(([a], [b]) => Number(!a) - Number(!b) || (a < b ? -1 : 1))
    .map(([service, members]) => ({ service, members, counts: countStates(members), ...divideMembers(members, room, choice) }));
  return { groups, counts: countStates(shown), deaths: shown.filter(isGone).sort((a, b) => b.endedAt - a.endedAt), found: found.length };
}

/** @param {Instance[]} instances */
export function countStates(instances) {
  const counts = newCounts();
  for (const instance of instances) counts[isGone(instance) ? 'gone' : /** @type {keyof Counts} */ (instance.state)]++;
  return counts;
}

/** @param {Instance[][]} services */
function linesPerService(services) {
  const wanted = services.reduce((sum, members) => sum + Math.min(members.length, MAX_SERVICE_LINES), 0);
  return wanted <= MAX_LINES ? MAX_SERVICE_LINES : Math.floor(MAX_LINES / Math.min(services.length, SERVICES_PER_PAGE));
}

/**
 * @param {Instance[]} members
 * @param {number} room
 * @param {Choice} choice
 */
function divideMembers(members, room, { find, flapping, openId, phone }) {
  if (members.length <= room && (!phone || find)) return { lines: members, rings: [], unseen: [] };
  /** @param {Instance} instance */
  const isPlain = ({ id, state }) => state === 'alive' && !flapping.has(id) && id !== openId;
  const notable = members.filter((instance) => !isPlain(instance));
  /** @type {(instance: Instance) => number} Deaths come before the living, and those that left last. */
  const rank = (instance) => [instance.id === openId, isGone(instance), isLive(instance), true].indexOf(true);
  const chosen = new Set(notable.toSorted((a, b) => rank(a) - rank(b) || b.version - a.version).slice(0, room));
  return {
    lines: notable.filter((instance) => chosen.has(instance)),
    rings: members.filter(isPlain),
    unseen: notable.filter((instance) => !chosen.has(instance)),
  };
}
