// The controls of `rollcall dev --demo`. Each comes with a sentence on what to watch for.

import { poll, request } from './api.js';
import { Reading, errorSentence, refusalOf } from './parts.js';
import { store } from './store.js';
import { announce, html, nothing, redraw } from './ui.js';

/**
 * @typedef {object} DemoClient
 * @property {string} id
 * @property {string} service
 * @property {'running' | 'frozen' | 'draining' | 'failing' | 'killed'} state
 * @property {keyof typeof KINDS} kind
 * @property {string} name
 * @property {string[]} actions
 * @property {boolean} [holds] the lock
 */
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

/** The kinds of clients, with their headings in the menu. */
const KINDS = { instance: 'Instances', machine: 'Machines', job: 'Jobs', lock: 'Lock reports/daily', person: 'People', device: 'Devices' };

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
 * @param {string} id its id, or the name of its thing
 */
export function chooseDemoClient(id) {
  if (chosen.id !== id) chosen = { id, group: new ControlGroup() };
  redraw();
}

/** @param {string} id */
const findClient = (id) => demo.value?.clients.find((client) => client.id === id || client.name === id);

/**
 * demoClientButtons returns the controls of an id, if it is one of the demo's clients.
 * @param {string} id
 */
export function demoClientButtons(id) {
  const client = findClient(id);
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
  const client = findClient(chosen.id) ?? clients[0];
  if (!client) return nothing;
  const ofClient = clientControls(client);
  const ofNodes = nodes.map((node) => nodeControl(node, nodes));
  const choose = (/** @type {Event} */ change) => chooseDemoClient(/** @type {HTMLSelectElement} */ (change.target).value);
  const option = (/** @type {DemoClient} */ { id, name, holds }) => html`<option value=${id} .selected=${id === client.id}>${holds ? `${name} ★` : name}</option>`;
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
          ${Object.entries(KINDS).map(([kind, heading]) => html`<optgroup label=${heading}>${clients.filter((c) => c.kind === kind).map(option)}</optgroup>`)}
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
function clientInvitation({ name, kind, service, state, holds }) {
  if (state !== 'running') return `${name} is ${state === 'killed' ? 'not running' : state}. Revive it and watch it return.`;
  if (service === 'sensor') return 'Freeze three sensors within a minute, and see the cluster hold a lease past its TTL.';
  return {
    instance: `Freeze ${name} and watch its ring run out.`,
    machine: `Kill the machine ${name}, and see its services listed under its incident.`,
    job: `${name} runs every 10 seconds. Freeze it or make it fail, and watch it under Jobs.`,
    lock: holds ? `${name} holds the lock. Kill it, and watch the handover under Locks.` : `${name} is a standby. A star marks the holder in the menu.`,
    person: `Kill the browser of ${name}, and watch the rooms under Presence.`,
    device: `Kill ${name}, and watch its commands wait under Presence.`,
  }[kind];
}

/**
 * effectsOf says what happens when a client has fallen silent, and when it is back.
 * @param {DemoClient} client
 */
function effectsOf({ kind, holds }) {
  return {
    instance: ['Its ring turns red, and its line ends when its TTL is over; open it to read why.', 'If its lease has ended, a new life begins on its line.'],
    machine: ['When its TTL is over, the machine is dead, and takes its instances with it.', 'Its instances return with it.'],
    job: ['Within half a minute the job is late.', 'Its next successful run ends its incident.'],
    lock: [holds ? 'When its TTL is over, the first standby gets the lock.' : 'When its TTL is over, it loses its place in the queue.', 'If it has lost its place, it joins the end of the queue.'],
    person: ['When its TTL is over, the person is offline and in no room. That raises no alert.', 'The person is back in the same rooms.'],
    device: ['When its TTL is over, it is offline and its commands wait. Only a declared device raises an alert.', 'It carries out the commands that have waited.'],
  }[kind];
}

/**
 * @param {DemoClient} client
 * @returns {Control[]}
 */
function clientControls(client) {
  const { id, name, state, actions } = client;
  const running = state === 'running';
  const [silent, back] = effectsOf(client);
  const revival = {
    running: '',
    frozen: `${name} wakes up. ${back}`,
    draining: `${name} takes work again: its line thickens, and its ring is whole.`,
    failing: `${name} is repaired. ${back}`,
    killed: `${name} starts over. ${back}`,
  };

  const controls = [
    { label: 'Freeze', hint: `${name} hangs. ${silent}`, enabled: state !== 'frozen' && state !== 'killed', primary: running },
    { label: 'Kill', hint: `${name} dies without a goodbye. ${silent}`, enabled: state !== 'killed' },
    { label: 'Drain', hint: `${name} stays alive but wants no new work: its line gets thin, and load balancers would leave it out.`, enabled: running },
    { label: 'Fail', hint: `The runs of ${name} fail from now on. Open it under Jobs to read their output.`, enabled: running },
    { label: 'Revive', hint: revival[state], enabled: !running, primary: !running },
  ];
  return controls
    .filter(({ label }) => actions.includes(label.toLowerCase()))
    .map((control) => ({ ...control, path: `demo/clients/${encodeURIComponent(id)}/${control.label.toLowerCase()}` }));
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
