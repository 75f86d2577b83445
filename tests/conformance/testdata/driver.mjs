// The driver of the JavaScript client. main_test.go describes its input and output.
import { once } from 'node:events';
import process from 'node:process';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';

import { connectFromEnv } from '../../../clientsdk/js/dist/node.js';
import { connect, GiveUp, RollcallError } from '../../../clientsdk/js/dist/rollcall.js';
import WebSocket from '../../../clientsdk/js/node_modules/ws/wrapper.mjs';

function say(event, value = '', at = process.hrtime.bigint()) {
  process.stdout.write(`${at} ${event} ${value}\n`);
}

async function work(holder, isHeld) {
  for await (const line of createInterface({ input: process.stdin })) {
    if (line === 'pause') process.kill(process.pid, 'SIGSTOP');
    const at = process.hrtime.bigint();
    say(isHeld() ? 'held' : 'unheld', holder.epoch, at);
  }
}

async function command(client, id) {
  await client.send({ id }, 'first');
  say('ready');
  for await (const line of createInterface({ input: process.stdin })) if (line === 'continue') break;
  process.stdin.destroy();

  say('sending');
  const unlock = client.send({ id }, 'unlock', { ttl: Number(process.env.DRIVER_TTL_MS) }).catch((error) => say('expired', error.message));
  await Promise.all([unlock, client.send({ id }, 'next')]);
}

async function listen(lease) {
  let resume;
  const failuresLeft = { flaky: 1, open: 6 };
  lease.on('message', async ({ body }) => {
    say(`got-${body}`);
    if (body === 'slow') await new Promise((resolve) => (resume = resolve));
    if (failuresLeft[body] > 0) {
      failuresLeft[body]--;
      throw new Error('jammed');
    }
    if (body === 'nonsense') throw new GiveUp('no such command');
  });
  for await (const line of createInterface({ input: process.stdin })) if (line === 'continue') resume();
}

async function tryLock(client, name) {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  while (!(await lines.next()).done) {
    try {
      await client.lead(name, () => say('acquired'), { wait: 0 });
      break;
    } catch (error) {
      if (error.code !== 'locked') throw error;
      say('locked');
    }
  }
  process.stdin.destroy();
}

async function holdUntilLost(client, name) {
  const work = (lock) => once(lock.signal, 'abort').then(() => say('told'));
  await client.lead(name, work).catch((error) => process.stderr.write(`${error.message}\n`));
}

async function holdFleet(prefix) {
  const [clients, leases, locks] = process.env.DRIVER_FLEET.split(' ').map(Number);
  for (let c = 0; c < clients; c++) {
    const client = await connectFromEnv();
    for (let i = 0; i < leases; i++) client.start({ id: `${prefix}${c}-lease${i}` });
    for (let i = 0; i < locks; i++) void holdUntilLost(client, `${prefix}${c}-lock${i}`);
    await setTimeout(10_000 / 3 / clients);
  }
  await once(process.stdin.resume(), 'end');
}

const [role, name] = process.argv.slice(2);
say('started');
const timeout = Number(process.env.DRIVER_TIMEOUT_MS) || undefined;
const fromEnv = ['try', 'cron', 'serve', 'request'].includes(role) || process.env.DRIVER_FROM_ENV;
const client = await (fromEnv ? connectFromEnv({ timeout }) : connect(process.env.ROLLCALL_ADDR.split(','), { WebSocket, timeout }));
try {
  if (role === 'lock') {
    await client.lead(name, (lock) => {
      lock.signal.addEventListener('abort', () => say('told'));
      return work(lock, () => lock.held);
    });
  } else if (role === 'lease') {
    const lease = await client.register({ id: name });
    await work(lease, () => lease.state === 'connected');
    await lease.leave();
  } else if (role === 'send') {
    await client.send({ id: name }, { a: 1 }, { strict: true });
  } else if (role === 'listen') {
    await listen(await client.register({ id: name }));
  } else if (role === 'device') {
    await listen(await client.register({ id: name, owner: name, ttl: Number(process.env.DRIVER_TTL_MS) || undefined }));
  } else if (role === 'port') {
    const lease = await client.register({ id: name, port: 8081 });
    await lease.update({ meta: { zone: 'a' } });
  } else if (role === 'command') {
    await command(client, name);
  } else if (role === 'fleet') {
    await holdFleet(name);
  } else if (role === 'try') {
    await tryLock(client, name);
  } else if (role === 'cron') {
    await client.lead(name, () => {}, { wait: 0, minHold: 4000 });
  } else if (role === 'serve') {
    await client.register({ id: name, service: name, ttl: 60_000 });
    await client.lead(name, () => {}, { ttl: 60_000 });
  } else if (role === 'request') {
    await client.request('GET', '/v1/alive');
  } else if (role === 'watch') {
    await new Promise(() => client.watch({ service: name }, (event) => say(event.type, event.id)));
  }
  say('done');
} catch (error) {
  if (!(error instanceof RollcallError)) throw error;
  say(error.code === 'lock_lost' ? 'lost' : 'failed', error.message);
}
if (process.env.DRIVER_LINGER) await setTimeout(3_600_000);
await client.close();
