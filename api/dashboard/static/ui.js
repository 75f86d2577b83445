// Rendering, and the small parts that all views share. The page is one lit-html
// template: whatever changes some state calls redraw.

import * as lit from './third_party/lit-html/lit-html.js';
import { visibleText } from './visible.js';

export { nothing, render } from './third_party/lit-html/lit-html.js';
export { ref } from './third_party/lit-html/directives/ref.js';
export { repeat } from './third_party/lit-html/directives/repeat.js';

const COPIED_MS = 2000;
/** Some browsers read a file only after the user has confirmed its download. */
const KEEP_FILE_MS = 60_000;

const phoneQuery = matchMedia('(max-width: 600px)');
const motionQuery = matchMedia('(prefers-reduced-motion: reduce)');

/** @type {() => unknown} */
let pageTemplate = () => '';
let frame = 0;
let timer = 0;
let timerDue = Infinity;
let pageWidth = document.body.clientWidth;
let printing = false;
let copied = { text: '', outcome: '', until: 0 };

/** @type {(value: unknown) => unknown} */
const visible = (value) => (typeof value === 'string' ? visibleText(value) : Array.isArray(value) ? value.map(visible) : value);

/**
 * Wraps a tag of lit-html so that every string passes through visibleText. The value of an input
 * stays as it is, because it is read back.
 * @param {typeof lit.html} tag
 * @returns {typeof lit.html}
 */
const withVisibleText = (tag) => (strings, ...values) =>
  tag(strings, ...values.map((value, index) => (strings[index].endsWith('.value=') ? value : visible(value))));

export const html = withVisibleText(lit.html);
export const svg = withVisibleText(lit.svg);

export const isPhone = () => phoneQuery.matches;
export const reducedMotion = () => motionQuery.matches;
export const isPrinting = () => printing;

/** Returns the width between the page's margins, which --margin in base.css sets. */
export const contentWidth = () => Math.max(200, Math.min(1344, pageWidth - (isPhone() ? 32 : 96)));

/** @param {() => unknown} template the whole page */
export function mountPage(template) {
  pageTemplate = template;
  new ResizeObserver(() => {
    pageWidth = document.body.clientWidth;
    redraw();
  }).observe(document.body);
  document.addEventListener('visibilitychange', redraw);
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', redraw);
  addEventListener('beforeprint', () => setPrinting(true));
  addEventListener('afterprint', () => setPrinting(false));
  redrawNow();
}

/** @param {boolean} value */
function setPrinting(value) {
  printing = value;
  redrawNow();
}

/** Renders the page in the next frame, unless the tab is hidden. */
export function redraw() {
  if (!frame && !document.hidden) frame = requestAnimationFrame(redrawNow);
}

/**
 * Renders the page after a delay at the latest, so that a burst of changes costs one render.
 * @param {number} ms
 */
export function redrawWithin(ms) {
  const due = performance.now() + ms;
  if (due >= timerDue || document.hidden) return;
  clearTimeout(timer);
  timerDue = due;
  timer = window.setTimeout(redraw, ms);
}

/** Renders at once, for callers that go on to focus a new element. */
function redrawNow() {
  cancelAnimationFrame(frame);
  frame = 0;
  timerDue = Infinity;
  redrawWithin(1000);
  lit.render(pageTemplate(), document.body);
}

/** @param {string} selector the element to focus once the page is up to date */
export function redrawAndFocus(selector) {
  redrawNow();
  const element = document.querySelector(selector);
  if (element instanceof HTMLElement) element.focus();
}

/** @param {string} text what a screen reader says when it is next idle */
export function announce(text) {
  document.getElementById('announcements')?.replaceChildren(visibleText(text));
}

/**
 * Tells whether a key is meant for the page, rather than for an input, a dialog or the browser.
 * @param {KeyboardEvent} event
 */
export function isShortcut(event) {
  const typing = event.target instanceof Element && event.target.closest('input, textarea, select, dialog');
  return !typing && !event.defaultPrevented && !event.ctrlKey && !event.metaKey && !event.altKey;
}

/**
 * Copies without navigator.clipboard, which plain HTTP has only on localhost.
 * @param {string} text
 */
function copyByCommand(text) {
  /** @param {ClipboardEvent} event */
  const fillClipboard = (event) => {
    event.clipboardData?.setData('text/plain', text);
    event.preventDefault();
  };
  document.addEventListener('copy', fillClipboard);
  const done = document.execCommand('copy');
  document.removeEventListener('copy', fillClipboard);
  return done;
}

/** @param {string} text */
export async function copyText(text) {
  let outcome = 'Copied';
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    if (!copyByCommand(text)) outcome = 'Select it to copy';
  }
  copied = { text, outcome, until: performance.now() + COPIED_MS };
  announce(outcome);
  redraw();
}

/** @param {string} text */
export function copyButton(text, label = 'Copy', className = 'link') {
  const justCopied = copied.text === text && performance.now() < copied.until;
  return html`<button type="button" class=${className} @click=${() => copyText(text)}>${justCopied ? copied.outcome : label}</button>`;
}

/**
 * Hands a file to the browser's downloads.
 * @param {string} name
 * @param {Blob} content
 */
export function saveFile(name, content) {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();

  setTimeout(() => URL.revokeObjectURL(link.href), KEEP_FILE_MS);
}

/** @param {string} text a command, shown with a button that copies it */
export function commandBox(text) {
  return html`<div class="command"><pre>${text}</pre>${copyButton(text)}</div>`;
}
