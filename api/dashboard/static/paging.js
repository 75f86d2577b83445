// Links between the pages of a list. The page is part of the address.

import { withParams } from './router.js';
import { html, nothing } from './ui.js';
import { formatNumber } from './words.js';

/** @import { Route } from './router.js' */

/** Keeps the offset of a mistyped page within what a node accepts. */
const MAX_PAGE = 100_000;

/** @param {Route} route */
export function pageNumber({ params }) {
  const page = Number(params.get('page'));
  return Number.isInteger(page) && page > 1 ? Math.min(page, MAX_PAGE) : 1;
}

/**
 * Returns the number of entries before the page that the address names.
 * @param {Route} route
 * @param {number} size
 */
export function pageOffset(route, size) {
  return (pageNumber(route) - 1) * size;
}

/**
 * Returns the links to the previous and the next page, if the list has several.
 * @param {Route} route
 * @param {number} total
 * @param {number} size
 */
export function pageLinks(route, total, size) {
  const page = pageNumber(route);
  const last = Math.max(1, Math.ceil(total / size));
  if (page === 1 && last === 1) return nothing;
  /** @param {number} number */
  const address = (number) => withParams({ page: number > 1 ? String(number) : '' });
  const range = `${formatNumber((page - 1) * size + 1)} to ${formatNumber(Math.min(total, page * size))} of ${formatNumber(total)}`;
  return html`<div class="actions page-links">
    ${pageLink('Previous', page > 1 ? address(Math.min(page - 1, last)) : '')}
    ${pageLink('Next', page < last ? address(page + 1) : '')}
    <span class="note">${page > last ? `The list ends on page ${formatNumber(last)}.` : range}</span>
  </div>`;
}

/**
 * @param {string} label
 * @param {string} address is empty if there is no such page
 */
export function pageLink(label, address) {
  return address ? html`<a class="button" href=${address}>${label}</a>` : html`<button type="button" disabled>${label}</button>`;
}

/**
 * Returns the links to the first and the next page of a list that is read by cursor, if it has several.
 * @param {string | null} cursor of this page
 * @param {string} [next]
 */
export function cursorLinks(cursor, next) {
  if (!cursor && !next) return nothing;
  return html`<div class="actions page-links">
    ${pageLink('First', cursor ? withParams({ cursor: '' }) : '')}${pageLink('Next', next ? withParams({ cursor: next }) : '')}
  </div>`;
}
