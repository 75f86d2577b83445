// The page's addresses: #/VIEW/ID?ns=NAMESPACE.

/**
 * @typedef {'alive' | 'lease' | 'mail' | 'cluster' | 'connect'} View
 * @typedef {{view: View, id: string, ns: string}} Route
 */

export const DEFAULT_NAMESPACE = 'default';

/** @type {View[]} */
const VIEWS = ['lease', 'mail', 'cluster', 'connect'];

/**
 * Returns the route of the address bar. An address that names no view means the overview.
 * @returns {Route}
 */
export function currentRoute() {
  const [path, query] = location.hash.split('?');
  const [, name, encodedId = ''] = path.split('/');
  const id = decodeId(encodedId);
  const view = VIEWS.find((known) => known === name && (id || known !== 'lease')) ?? 'alive';
  return { view, id, ns: new URLSearchParams(query).get('ns') || DEFAULT_NAMESPACE };
}

/** @param {string} encoded */
function decodeId(encoded) {
  try {
    const id = decodeURIComponent(encoded);
    return id === '.' || id === '..' ? '' : id; // These would change the path of a request.
  } catch {
    return '';
  }
}

/** @param {View} view */
export function href(view, id = '', ns = currentRoute().ns) {
  const path = view === 'alive' ? '' : view + (id && `/${encodeURIComponent(id)}`);
  return `#/${path}${ns === DEFAULT_NAMESPACE ? '' : `?ns=${encodeURIComponent(ns)}`}`;
}
