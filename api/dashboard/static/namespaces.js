// The list of namespaces.

import { html } from './ui.js';

export function openNamespaces() {
  return () => html`<h1>Namespaces</h1>`;
}
