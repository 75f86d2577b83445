// The view that says how to register. It is also the overview of an empty namespace.

import { poll, request } from './api.js';
import { bar } from './lines.js';
import { Reading, stateShape, viewHead } from './parts.js';
import { href } from './router.js';
import { agentSnippet, credentialsNote, cronLine, curlCommand, rollcallCommand, snippet } from './snippets.js';
import { shownState, store } from './store.js';
import { contentWidth, html } from './ui.js';

/** @import { Certificate, Lease } from './wire.js' */

/** The id of all examples. It is unlikely to take over the lease of a real instance. */
const EXAMPLE_ID = 'hello';

/**
 * openConnect opens the view "Connect".
 * @param {import('./router.js').Route} route
 * @param {AbortSignal} signal
 */
export function openConnect({ ns }, signal) {
  /** @type {Reading<Lease | Certificate | undefined>} */
  const example = new Reading();
  poll(signal, 1000, (turn) => example.update(readExample(ns, turn)));
  return () => {
    const { value } = example;
    if (!value) return connectView('Connect a process');
    return connectView('Connect a process', 'state' in value ? shownState(value) : value.failed ? 'failed' : value.cause);
  };
}

/**
 * Returns the example's lease, or else its end record. It reads lists, because browsers log each 404 as an error.
 * @param {string} ns
 * @param {AbortSignal} signal
 */
async function readExample(ns, signal) {
  const { alive: [lease] } = await request('v1/alive', { query: { ns, prefix: EXAMPLE_ID, limit: 1 }, signal });
  if (lease?.id === EXAMPLE_ID) return lease;
  const { events: [last] } = await request('v1/events', { query: { ns, id: EXAMPLE_ID, limit: 1 }, signal });
  return last?.certificate;
}

/**
 * @param {string} title
 * @param {string} [state] of the example's lease
 * @param {unknown} [remark] begins the lead
 * @param {unknown} [warnings] stand below the lead
 */
export function connectView(title, state, remark = '', warnings = '') {
  return html`${viewHead(title, html`${remark} Give something a lease and it appears here. No reload is needed.`)}${warnings}
    ${exampleLine(state)}
    <div class="snippets ways">
      ${snippet(
        'With curl, to try it',
        'It registers, and sends three heartbeats with a rising seq. One TTL after the last, 10\u00a0s by default, you can read here why it died.',
        curlExample(),
        'primary',
      )}
      ${agentSnippet()}
      ${snippet(
        'Around a command',
        'The lease is renewed for exactly as long as the command runs. Replace sleep with your server.',
        rollcallCommand(`run --service web --id ${EXAMPLE_ID} \\\n  -- sleep 600`),
      )}
      ${snippet(
        'From a crontab',
        'Each run pings with its exit code. An incident opens when it fails, or when no ping comes for 25 hours.',
        cronLine('0 3 * * * ./backup.sh', 'v1/leases/backup/ping', { ttl: '25h', service: 'cron' }),
      )}
      ${snippet('From Go', 'The client reads ROLLCALL_ADDR, renews the lease until the context ends, and finds another node by itself.', goExample())}
    </div>
    ${credentialsNote()}`;
}

/** @param {string | undefined} state of the id that the examples register */
function exampleLine(state) {
  const width = contentWidth() - 92;
  const lifeStart = width - (state ? 80 : 24);
  return html`<div class="example-line">
    ${state ? html`<a href=${href('lease', EXAMPLE_ID)}>${EXAMPLE_ID}</a>` : html`<span class="soft">${EXAMPLE_ID}</span>`}
    <svg height="24" role="img" aria-label="${EXAMPLE_ID}: ${state ?? 'not registered'}">
      ${bar('absent', 0, lifeStart, 12)} ${state ? bar('alive', lifeStart, width - 22, 12) : ''}
      <g transform="translate(${width - 11} 12) scale(1.35)">${stateShape(state, 0, 0)}</g>
    </svg>
  </div>`;
}

function curlExample() {
  const path = `v1/leases/${EXAMPLE_ID}`;
  const body = `-d '{"epoch":'$epoch',"seq":'$seq'}'`;
  const heartbeat = curlCommand(`-H 'Content-Type: application/json' \\\n  ${body}`, `${path}/heartbeat`);
  return [
    `epoch=$(${curlCommand('-sS -X PUT', path)} |`,
    String.raw`  sed 's/.*"epoch":\([0-9]*\).*/\1/')`,
    'for seq in 1 2 3; do sleep 1',
    `  ${heartbeat.replaceAll('\n', '\n  ')}`,
    'done',
  ].join('\n');
}

function goExample() {
  return [
    'cfg := clientsdk.ConfigFromEnv()',
    ...(store.ns === 'default' ? [] : [`cfg.Namespace = ${JSON.stringify(store.ns)}`]),
    'client, err := clientsdk.New(cfg)',
    'lease, err := client.Register(ctx,',
    `  clientsdk.Registration{ID: "${EXAMPLE_ID}"})`,
  ].join('\n');
}
