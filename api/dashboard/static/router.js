// The page's addresses: #/VIEW/ID?ns=NAMESPACE&PARAMETER=VALUE.

/**
 * @typedef {'alive' | typeof VIEWS[number]} View
 * @typedef {{view: View, id: string, ns: string, params: URLSearchParams}} Route
 * @typedef {Record<string, string | number | null | undefined>} Params an empty value stands for no parameter
 */

export const DEFAULT_NAMESPACE = 'default';

const VIEWS = /** @type {const} */ ([
  'service', 'instances', 'lease', 'machines', 'jobs', 'locks', 'owners', 'devices', 'rooms',
  'incidents', 'availability', 'events', 'namespaces', 'search', 'mail', 'cluster', 'connect',
]);

/** The names of locks and rooms are free text, and never become part of a request's path. */
const FREE_NAMES = ['locks', 'rooms'];

/**
 * Returns the route of the address bar. An address that names no view means the overview.
 * @returns {Route}
 */
export function currentRoute() {
  const [path, ...query] = location.hash.split('?');
  const params = new URLSearchParams(query.join('?'));
  const [, name, encodedId = ''] = path.split('/');
  const id = decodeId(encodedId, FREE_NAMES.includes(name));
  const view = VIEWS.find((known) => known === name && (id || known !== 'lease')) ?? 'alive';
  return { view, id, ns: params.get('ns') || DEFAULT_NAMESPACE, params };
}

/**
 * @param {string} encoded
 * @param {boolean} free whether any text will do
 */
function decodeId(encoded, free) {
  try {
    const id = decodeURIComponent(encoded);
    return !free && (id === '.' || id === '..') ? '' : id; // These would change the path of a request.
  } catch {
    return '';
  }
}

/**
 * Returns the address of a view. It keeps the current time span.
 * @param {View} view
 * @param {Params} params
 */
export function href(view, id = '', ns = currentRoute().ns, params = {}) {
  const path = view === 'alive' ? '' : view + (id && `/${encodeURIComponent(id)}`);
  const query = new URLSearchParams();
  const all = { span: currentRoute().params.get('span'), ...params };
  if (ns !== DEFAULT_NAMESPACE) query.set('ns', ns);
  for (const [name, value] of Object.entries(all)) {
    if (name !== 'ns' && value) query.set(name, String(value));
  }
  return `#/${path}${String(query) && `?${query}`}`;
}

/**
 * Returns the current address with some parameters changed.
 * @param {Params} changes
 */
export function withParams(changes) {
  const { view, id, ns, params } = currentRoute();
  return href(view, id, ns, { ...Object.fromEntries(params), ...changes });
}
