// Says who gets the alerts of a namespace.

import { html, nothing } from './ui.js';

/** @typedef {{name: string, format: string, severity?: string, filtered?: boolean, failing?: boolean}} Receiver */
/** @typedef {{receivers: Receiver[], unknown?: boolean}} Receivers */

/** @param {Receiver} receiver */
function receiverWords({ name, format, severity, filtered, failing }) {
  const notes = [format === name ? '' : format, severity && `only ${severity} ones`, filtered && 'only about some services, tags or machines'].filter(Boolean);
  return html`<b>${name}</b>${notes.length ? ` (${notes.join(', ')})` : ''}${failing ? html`, which <b class="end">keeps failing</b>` : nothing}`;
}

/** @param {Receivers | null} response null until it is read */
export function receiverNote(response) {
  if (!response || response.unknown) return nothing;

  const { receivers } = response;
  if (receivers.length) {
    return html`<p class="receivers">Alerts go to ${receivers.map((receiver, index) => html`${index ? '; ' : ''}${receiverWords(receiver)}`)}.</p>`;
  }

  return html`<p class="receivers warning"><b>The cluster sends this namespace’s alerts to nobody.</b>
    Start the nodes with <code>--notify URL</code>, unless you run <code>rollcall watch --format</code>, which the cluster cannot see.</p>`;
}
