// Watched services run elsewhere, and agents only probe them. Each agent has a lease for it, its watcher.
// The watchers of "shop" are in the service "shop:watched".

/** @import { Thing } from './thing.js' */

const SUFFIX = ':watched';

/** @param {{service?: string}} lease */
export const isWatcher = ({ service = '' }) => service.endsWith(SUFFIX);

/**
 * Returns the name by which people, silences and incidents know the service of a lease.
 * @param {string} service
 */
export const plainName = (service) => (isWatcher({ service }) ? service.slice(0, -SUFFIX.length) : service);

/**
 * Returns a name that finds a watched service, also beside a service that runs under its plain name.
 * @param {string} name
 */
export const watchedName = (name) => plainName(name) + SUFFIX;

/**
 * Returns the service that the leases of a service have. Routes about leases and events need it.
 * @param {Thing} thing
 */
export const leaseServiceOf = ({ name, watched, id }) => (watched && id) || name;
