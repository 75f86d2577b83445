// The field of rings of a large service. It is one canvas, to which ring pictures are
// copied from an atlas, and only where a ring has changed. A table lists the same ids.

import { serviceName } from './groups.js';
import { ARC_STEPS, arcStep } from './lines.js';
import { href } from './router.js';
import { ARROWS, focusNeighbour } from './rows.js';
import { currentTrouble, partOfTTLLeft } from './store.js';
import { fieldLabel, livingWords, stateWords } from './summary.js';
import { announce, contentWidth, html, isPhone, nothing, redraw, redrawNow, repeat } from './ui.js';
import { formatDuration, formatNumber } from './words.js';

/** @import { Group } from './groups.js' */
/** @import { Instance } from './roster.js' */

// The pictures of the atlas. Those from 1 to ARC_STEPS are arcs.
const BLANK = 0;
const ALIVE = ARC_STEPS + 1;
const UNKNOWN = ARC_STEPS + 2;

const PITCH = 14;
const TOUCH_PITCH = 22;
/** A phone shows more rings than this at the smaller pitch. */
const MAX_TOUCH_RINGS = 300;
/** Browsers leave a canvas blank if it is too high, so a long field gets fewer pixels. */
const MAX_CANVAS_HEIGHT = 16_000;
const TABLE_ROWS = 100;

const darkQuery = matchMedia('(prefers-color-scheme: dark)');

/**
 * Draws each picture of a ring once, side by side.
 * @param {number} size of a picture, in device pixels
 */
function drawAtlas(size) {
  const atlas = Object.assign(document.createElement('canvas'), { width: size * (UNKNOWN + 1), height: size });
  const context = /** @type {CanvasRenderingContext2D} */ (atlas.getContext('2d'));
  const style = getComputedStyle(document.documentElement);
  const radius = size * 0.29;
  /** @type {(picture: number, colour: string, width: number, part?: number) => void} */
  const strokeArc = (picture, colour, width, part = 1) => {
    context.strokeStyle = style.getPropertyValue(colour);
    context.lineWidth = size * width;
    context.beginPath();
    context.arc((picture + 0.5) * size, size / 2, radius, -Math.PI / 2, (2 * part - 0.5) * Math.PI);
    context.stroke();
  };
  for (let step = 1; step <= ARC_STEPS; step++) {
    strokeArc(step, '--rest', 0.11);
    strokeArc(step, '--end', 0.17, step / ARC_STEPS);
  }
  strokeArc(ALIVE, '--past', 0.125);
  context.setLineDash([radius * Math.PI * 0.2, (radius * Math.PI * 0.4) / 3]);
  strokeArc(UNKNOWN, '--soft', 0.08);
  return atlas;
}

/**
 * Returns the buttons that turn the pages of a list, if it has several.
 * @param {{page: number, size: number, total: number, noun: string}} list
 * @param {(page: number) => void} turnTo
 */
export function pager({ page, size, total, noun }, turnTo) {
  if (total <= size) return nothing;
  const pages = Math.ceil(total / size);
  /** @param {number} step */
  const turn = (step) => {
    turnTo((page + step + pages) % pages);
    redraw();
  };
  return html`<div class="actions list-pages">
    <button type="button" @click=${() => turn(-1)}>Previous</button>
    <button type="button" @click=${() => turn(1)}>Next</button>
    <span class="note">${formatNumber(page * size + 1)} to ${formatNumber(Math.min(total, (page + 1) * size))} of ${formatNumber(total)} ${noun}</span>
  </div>`;
}

export class RingField {
  #canvas = document.createElement('canvas');
  #atlas = document.createElement('canvas');
  /** The picture that each place of the canvas has. */
  #drawn = new Uint8Array();
  /** The sizes and colours for which the canvas was drawn. */
  #drawnFor = '';
  /** @type {Instance[]} */
  #rings = [];
  #pitch = PITCH;
  #columns = 1;
  /** The place under the pointer or the keyboard's cursor. */
  #cursor = 0;
  #hovered = false;
  #listed = false;
  #page = 0;
  #open;

  /** @param {(instance: Instance) => void} open */
  constructor(open) {
    this.#open = open;
    const canvas = this.#canvas;
    canvas.tabIndex = 0;
    canvas.setAttribute('role', 'img');
    canvas.onfocus = canvas.onblur = redraw;
    canvas.onkeydown = (event) => this.#handleKey(event);
    canvas.onpointermove = (event) => this.#pointAt(event);
    canvas.onpointerleave = () => {
      this.#hovered = false;
      redraw();
    };
    canvas.onclick = (event) => {
      this.#pointAt(event);
      if (this.#hovered) open(this.#rings[this.#cursor]);
    };
    canvas.addEventListener('contextrestored', () => (this.#drawnFor = ''));
  }

  /**
   * Brings the canvas up to date, and returns it with what stands around it.
   * @param {Group} group
   */
  render(group) {
    const { rings, unseen } = group;
    this.#rings = rings;
    if (!rings.length && !unseen.length) return nothing;
    this.#cursor = Math.max(0, Math.min(this.#cursor, rings.length - 1));
    this.#paint();
    const label = fieldLabel(group);
    if (this.#canvas.getAttribute('aria-label') !== label) this.#canvas.setAttribute('aria-label', label);
    const named = this.#hovered || document.activeElement === this.#canvas ? rings[this.#cursor] : undefined;
    return html`<div class="field-caption note">
        <span>${captionWords(group)}</span>
        <button type="button" class="link" aria-expanded=${this.#listed} @click=${() => this.#toggleList()}>List</button>
        <span class="field-named">${named ? html`<b>${named.id}</b> ${livingWords(named)}` : nothing}</span>
      </div>
      ${this.#listed ? this.#table(group) : nothing}
      ${rings.length ? html`<div class="ring-field">${this.#canvas}${named ? this.#cursorBox() : nothing}</div>` : nothing}`;
  }

  /** @param {string} id gets the keyboard's cursor, if it has a ring here */
  focusRing(id) {
    const place = this.#rings.findIndex((instance) => instance.id === id);
    if (place < 0) return;
    this.#cursor = place;
    this.#canvas.focus({ preventScroll: true });
  }

  /** Gives the canvas the size that its rings need, and returns the size of a picture. */
  #fitCanvas() {
    this.#pitch = isPhone() && this.#rings.length <= MAX_TOUCH_RINGS ? TOUCH_PITCH : PITCH;
    this.#columns = Math.max(1, Math.floor((contentWidth() + 2) / this.#pitch));
    const rows = Math.ceil(this.#rings.length / this.#columns);
    const size = Math.floor(Math.min(this.#pitch * devicePixelRatio, MAX_CANVAS_HEIGHT / rows));
    const wanted = [this.#pitch, this.#columns, rows, size, darkQuery.matches].join();
    if (wanted !== this.#drawnFor) {
      this.#drawnFor = wanted;
      this.#drawn = new Uint8Array(rows * this.#columns);
      this.#atlas = drawAtlas(size);
      this.#canvas.width = this.#columns * size;
      this.#canvas.height = rows * size;
      this.#canvas.style.width = `${this.#columns * this.#pitch}px`;
    }
    return size;
  }

  #paint() {
    const size = this.#fitCanvas();
    const context = /** @type {CanvasRenderingContext2D} */ (this.#canvas.getContext('2d'));
    const known = currentTrouble() === null;
    for (let place = 0; place < this.#drawn.length; place++) {
      const picture = pictureOf(this.#rings[place], known);
      if (picture === this.#drawn[place]) continue;
      const x = (place % this.#columns) * size;
      const y = Math.floor(place / this.#columns) * size;
      if (this.#drawn[place] !== BLANK) context.clearRect(x, y, size, size);
      context.drawImage(this.#atlas, picture * size, 0, size, size, x, y, size, size);
      this.#drawn[place] = picture;
    }
  }

  #cursorBox() {
    const x = (this.#cursor % this.#columns) * this.#pitch;
    const y = Math.floor(this.#cursor / this.#columns) * this.#pitch;
    return html`<div class="field-cursor" .style=${`left: ${x}px; top: ${y}px; width: ${this.#pitch}px`}></div>`;
  }

  /** @param {MouseEvent} event */
  #pointAt({ offsetX, offsetY }) {
    const place = Math.floor(offsetY / this.#pitch) * this.#columns + Math.floor(offsetX / this.#pitch);
    if (this.#hovered && place === this.#cursor) return;
    this.#hovered = place in this.#rings;
    if (this.#hovered) this.#cursor = place;
    redraw();
  }

  /** @param {KeyboardEvent} event */
  #handleKey(event) {
    const arrow = ARROWS[event.key];
    if (event.altKey || event.metaKey || (!arrow && event.key !== 'Enter')) return;
    event.preventDefault();
    if (arrow) this.#moveCursor(arrow);
    else this.#open(this.#rings[this.#cursor]);
  }

  /** @param {[number, number]} direction */
  #moveCursor([dx, dy]) {
    const place = this.#cursor + dx + dy * this.#columns;
    const instance = this.#rings[place];
    if (!instance) {
      focusNeighbour(this.#canvas, [dx, dy]);
      return;
    }
    this.#cursor = place;
    announce(`${instance.id} ${livingWords(instance)}`);
    redrawNow();
    this.#canvas.nextElementSibling?.scrollIntoView({ block: 'nearest' });
  }

  #toggleList() {
    this.#listed = !this.#listed;
    redraw();
  }

  /** @param {Group} group */
  #table({ service, unseen, rings }) {
    const listed = [...unseen, ...rings];
    const page = Math.min(this.#page, Math.ceil(listed.length / TABLE_ROWS) - 1);
    return html`${pager({ page, size: TABLE_ROWS, total: listed.length, noun: 'ids' }, (next) => (this.#page = next))}
      <table class="field-table" aria-label="Ids of ${serviceName(service)}">
        <thead><tr><th scope="col">Id</th><th scope="col">State</th><th scope="col">TTL</th></tr></thead>
        <tbody>${repeat(listed.slice(page * TABLE_ROWS, (page + 1) * TABLE_ROWS), ({ id }) => id, (instance) => html`<tr>
          <th scope="row"><a href=${href('lease', instance.id)}>${instance.id}</a></th>
          <td>${stateWords(instance)}</td>
          <td>${formatDuration(instance.ttlMs)}</td>
        </tr>`)}</tbody>
      </table>`;
  }
}

/**
 * @param {Instance | undefined} instance
 * @param {boolean} known
 */
function pictureOf(instance, known) {
  if (!instance) return BLANK;
  if (!known) return UNKNOWN;
  const left = partOfTTLLeft(instance);
  return left === null ? ALIVE : arcStep(left);
}

/** @param {Group} group */
function captionWords({ lines, rings, unseen }) {
  const alive = currentTrouble() ? 'all were alive' : 'all alive';
  const parts = [];
  if (unseen.length) parts.push(`${formatNumber(unseen.length)} more like these in the list`);
  if (rings.length) parts.push(lines.length ? `${formatNumber(rings.length)} more, ${alive}` : alive);
  return parts.join('; ');
}
