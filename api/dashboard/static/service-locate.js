// Finds the page for a link to a service. Rooms, agents, and groups of jobs or devices have a service name too.

import { request } from './api.js';
import { readThingOf } from './drains.js';
import { href } from './router.js';
import { kindHref, thingHref } from './things.js';
import { isWatcher, plainName } from './watched.js';

/** @import { Route } from './router.js' */
/** @import { Thing } from './thing.js' */

/**
 * Counts the jobs that have a service name.
 * @param {Route} route
 * @param {AbortSignal} signal
 * @returns {Promise<number>}
 */
export const countJobs = ({ ns, id: service }, signal) => request('v1/jobs', { query: { ns, service, limit: 1 }, signal })
  .then(({ total }) => total, (error) => (error.status === 404 ? 0 : Promise.reject(error))); // A proxy may lack the path.

/**
 * Returns '' if a service has the name, or else the address of what its leases stand for, or null.
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export async function locateService(route, signal) {
  const { ns, id: name } = route;
  /** @type {{things: Thing[]}} */
  const { things } = await request('v1/things', { query: { ns, name, kind: 'service,room' }, signal });
  if (things.some(({ kind }) => kind === 'service')) return '';
  if (things.length) return thingHref(things[0]);
  if (isWatcher({ service: name })) return href('service', plainName(name), ns, Object.fromEntries(route.params));

  const [jobs, { instances: [lease] }] = await Promise.all([
    countJobs(route, signal),
    request('v1/instances', { query: { ns, service: name, since: new Date(0).toISOString(), limit: 1 }, signal }),
  ]);
  if (jobs) return href('jobs', '', ns, { service: name });

  const kind = lease && (await readThingOf(ns, lease.id, signal))?.kind;
  if (kind === 'person') return thingHref({ kind: 'room', name });
  return kind && kind !== 'instance' ? kindHref(kind) : null;
}
