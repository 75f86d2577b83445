// The controls of `rollcall dev --demo`. Each comes with a sentence on what to watch for.

import { poll, request } from './api.js';
import { Reading, errorSentence, refusalOf } from './parts.js';
import { store } from './store.js';
import { announce, html, nothing, redraw } from './ui.js';

/** @typedef {{id: string, service: string, state: 'running' | 'frozen' | 'draining' | 'killed'}} DemoClient */
/** @typedef {{id: string, running: boolean}} DemoNode */

/**
 * Control is one button.
 * @typedef {object} Control
 * @property {string} label
 * @property {string} path
 * @property {string} hint what to watch for; it reads right before the click and after it
 * @property {boolean} enabled
 * @property {boolean} [primary]
 */

/** ControlGroup is the state of a row of buttons that share the place of their sentence. */
class ControlGroup {
  /** The label of the control under the pointer or with the focus. */
  previewed = '';
  /** The hint of the last action, or why it failed. */
  outcome = '';
  /** The path of the action that is under way. */
  pending = '';

  /** @param {Control} control */
  async act({ path, hint, enabled }) {
    if (!enabled || this.pending === path) return;
    this.pending = path;
    this.previewed = '';
    this.outcome = hint;
    redraw();
    const answer = request(path, { method: 'POST' });
    const error = await refusalOf(answer);
    if (error) this.outcome = `That did not work. ${errorSentence(error)}`;
    else await demo.update(answer);
    if (this.pending === path) this.pending = '';
    announce(this.outcome);
    redraw();
  }

  /** @param {Control[]} controls */
  buttons(controls) {
    const preview = (/** @type {string} */ label) => () => {
      this.previewed = label;
      redraw();
    };
    // aria-disabled, unlike disabled, lets a button keep the focus after its click.
    return controls.map(
      (control) => html`<button class=${control.primary ? 'primary' : ''} aria-disabled=${!control.enabled || this.pending === control.path}
        @click=${() => this.act(control)} @pointerenter=${preview(control.label)} @focus=${preview(control.label)}
        @pointerleave=${preview('')} @blur=${preview('')}>${control.label}</button>`,
    );
  }

  /**
   * @param {Control[]} controls
   * @param {string} invitation the sentence before any action
   */
  sentence(controls, invitation) {
    const previewed = controls.find((control) => control.hint && control.label === this.previewed);
    const sentence = previewed ? html`<b>${previewed.label}:</b> ${previewed.hint}` : this.outcome || invitation;
    return html`<p class="demo-hint soft">${sentence}</p>`;
  }
}

/** @type {Reading<{nodes: DemoNode[], clients: DemoClient[]}>} */
const demo = new Reading();
const nodeGroup = new ControlGroup();

/** The client that the strip controls, and the one of the opened line. */
let chosen = { id: '', group: new ControlGroup() };
let opened = { id: '', group: new ControlGroup() };

/**
 * openDemo opens the strip of controls that stands above every view.
 * @param {AbortSignal} signal
 */
export function openDemo(signal) {
  poll(signal, 2000, () => demo.update(request('demo/state', { signal })));
  return demoStrip;
}

/**
 * chooseDemoClient points the controls of the strip at a client.
 * @param {string} id
 */
export function chooseDemoClient(id) {
  if (chosen.id !== id) chosen = { id, group: new ControlGroup() };
  redraw();
}

/**
 * demoClientButtons returns the controls of an id, if it is one of the demo's clients.
 * @param {string} id
 */
export function demoClientButtons(id) {
  const client = demo.value?.clients.find((candidate) => candidate.id === id);
  if (!client || store.ns !== 'default') return nothing;
  if (opened.id !== id) opened = { id, group: new ControlGroup() };
  const controls = clientControls(client).filter(({ label }) => label !== 'Drain'); // The notice has its own.
  return html`<div class="demo-client">
    <div class="demo-buttons" role="group" aria-label="Demo">${opened.group.buttons(controls)}</div>
    ${opened.group.sentence(controls, clientInvitation(client))}
  </div>`;
}

function demoStrip() {
  const { clients = [], nodes = [] } = demo.value ?? {};
  const client = clients.find(({ id }) => id === chosen.id) ?? clients[0];
  if (!client) return nothing;
  const ofClient = clientControls(client);
  const ofNodes = nodes.map((node) => nodeControl(node, nodes));
  const choose = (/** @type {Event} */ change) => chooseDemoClient(/** @type {HTMLSelectElement} */ (change.target).value);
  const invitation = nodes.every((node) => node.running)
    ? `Kill the leader${store.leader && `, ${store.leader},`} and see that no client loses its lease.`
    : 'Revive a node and watch it catch up under Cluster.';
  return html`<section class="demo-strip" aria-label="Demo">
    <div class="demo-title">
      <b>Break something</b>
      <p class="demo-hint soft">This is a demo, with ${clients.length} example clients and ${nodes.length} real nodes.</p>
    </div>
    <div>
      <div class="demo-buttons">
        <select aria-label="Client" @change=${choose}>
          ${clients.map(({ id }) => html`<option value=${id} .selected=${id === client.id}>${id}</option>`)}
        </select>
        ${chosen.group.buttons(ofClient)}
      </div>
      ${chosen.group.sentence(ofClient, clientInvitation(client))}
    </div>
    <div>
      <div class="demo-buttons">${nodeGroup.buttons(ofNodes)}</div>
      ${nodeGroup.sentence(ofNodes, invitation)}
    </div>
  </section>`;
}

/** @param {DemoClient} client */
function clientInvitation({ id, service, state }) {
  if (state === 'running' && id.startsWith('agent:')) return 'Kill this machine, and see its services listed under its incident.';
  if (state === 'running' && service === 'sensor') return 'Freeze three sensors within a minute, and see the cluster hold a lease past its TTL.';
  return state === 'running' ? `Freeze ${id} and watch its ring run out.` : `${id} is ${state}. Revive it and watch its line.`;
}

/**
 * @param {DemoClient} client
 * @returns {Control[]}
 */
function clientControls({ id, state }) {
  const path = `demo/clients/${encodeURIComponent(id)}`;
  const running = state === 'running';
  const revival = {
    running: '',
    frozen: `${id} wakes up. Within its TTL it keeps its lease; after that, a new life begins on its line.`,
    draining: `${id} takes work again: its line thickens, and its ring is whole.`,
    killed: `${id} starts over: a new life begins on its line, with a higher epoch.`,
  };
  return [
    {
      label: 'Freeze',
      path: `${path}/freeze`,
      hint: `${id} hangs and sends no heartbeat. Its ring turns red and runs out; then open its line to read why.`,
      enabled: running || state === 'draining',
      primary: running,
    },
    {
      label: 'Kill',
      path: `${path}/kill`,
      hint: `${id} dies without a goodbye. Its line ends in a cross when its TTL is over, and never before.`,
      enabled: state !== 'killed',
    },
    {
      label: 'Drain',
      path: `${path}/drain`,
      hint: `${id} stays alive but wants no new work: its line gets thin, and load balancers would leave it out.`,
      enabled: running,
    },
    { label: 'Revive', path: `${path}/revive`, hint: revival[state], enabled: !running, primary: !running },
  ];
}

/**
 * @param {DemoNode} node
 * @param {DemoNode[]} nodes
 * @returns {Control}
 */
function nodeControl({ id, running }, nodes) {
  const path = `demo/nodes/${encodeURIComponent(id)}`;
  const majority = Math.floor(nodes.length / 2) + 1;
  const others = nodes.filter((node) => node.running && node.id !== id).length;
  if (!running) {
    let hint = `${id} starts from its disk and catches up. Watch it under Cluster.`;
    if (others + 1 === majority) hint = `With ${id} a majority is back. It elects a leader, and the lines continue.`;
    if (others + 1 < majority) hint = `${id} responds again, but cannot elect a leader alone. Revive another node.`;
    return { label: `Revive ${id}`, path: `${path}/revive`, hint, enabled: true, primary: true };
  }
  let hint = `Without ${id} the others are still a majority, so every line continues. Cluster shows it as missing.`;
  if (id === store.leader) hint = `Without ${id} the others elect a new leader within seconds, and no client loses its lease.`;
  if (others < majority) hint = `Without ${id} there is no majority: no lease begins or expires, and this page says what it cannot know.`;
  if (others === 0) hint = `${id} is the last node, and serves this page. Revive another one first.`;
  return { label: `Kill ${id}`, path: `${path}/kill`, hint, enabled: others > 0 };
}
