// The overview: what is wrong or was wrong, and then the healthy services.

import { html } from './ui.js';

export function openOverview() {
  return () => html`<h1 class="soft">Reading who is alive…</h1>`;
}
