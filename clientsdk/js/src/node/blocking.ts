// HTTP requests of a process that is exiting. Its event loop has stopped, so a thread sends them.

import { Worker } from 'node:worker_threads';

/** A node, and what a request to it needs. */
export interface Target {
  url: string;
  token: string;
  /** In PEM. Without it the system's CAs apply. */
  ca: string | undefined;
}

/** Requests without a body that are safe to repeat, and the nodes that may get them, the best one first. */
export interface Batch {
  method: string;
  paths: string[];
  targets: Target[];
}

// The thread's program is text, because a bundler would neither ship a second file nor leave a function as it is.
const program = `
const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { batches, done } = require('node:worker_threads').workerData;

const maxSockets = 8;
const headStart = 300; // ms without a response, after which the next node is tried too

async function sendTo({ url, token, ca }, method, pending) {
  const { protocol, pathname } = new URL(url);
  const http = require(protocol === 'https:' ? 'node:https' : 'node:http');
  const secureContext = ca && require('node:tls').createSecureContext({ ca, allowPartialTrustChain: true });
  const agent = new http.Agent({ keepAlive: true, maxSockets, secureContext });
  const headers = { 'user-agent': 'rollcall-js', ...(token && { authorization: 'Bearer ' + token }) };

  await Promise.all([...pending].map(async (path) => {
    const request = http.request(url, { method, path: pathname.replace(/[/]+$/, '') + path, headers, agent });
    const [response] = await once(request.on('error', () => {}).end(), 'response');
    const { statusCode } = response.resume();
    if (statusCode >= 500 || statusCode === 429) throw new Error('HTTP ' + statusCode);
    pending.delete(path);
  }));
}

async function whileResponsesArrive(pending) {
  for (let size; size !== pending.size; await sleep(headStart)) size = pending.size;
}

function sendToAny([target, ...others], method, pending) {
  const sent = sendTo(target, method, pending);
  if (others.length === 0) return sent;

  const next = Promise.race([sent.catch(() => {}), whileResponsesArrive(pending)]).then(() => pending.size > 0 && sendToAny(others, method, pending));
  return Promise.any([sent, next]);
}

Promise.allSettled(batches.map(async ({ targets, method, paths }) => sendToAny(targets, method, new Set(paths)))).then(() => {
  Atomics.store(done, 0, 1);
  Atomics.notify(done, 0);
});
`;

/** Blocks until every request has a response or has failed on all nodes, but at most for timeout ms. It never throws. */
export function sendBlocking(batches: Batch[], timeout: number): void {
  try {
    const done = new Int32Array(new SharedArrayBuffer(4));
    // Without the flags and variables of the process, the thread does not load its preloaded modules.
    const thread = new Worker(program, { eval: true, execArgv: [], env: {}, workerData: { batches, done } });
    thread.on('error', () => undefined).unref();
    Atomics.wait(done, 0, 0, timeout);
  } catch {
    // The process may not start threads, as under --permission.
  }
}
