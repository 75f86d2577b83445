// The JavaScript contender. It mirrors lead and write in programs_test.go.
/* global AbortController */
import { once } from 'node:events';
import { createConnection } from 'node:net';
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';

import { connect } from '../../../clientsdk/js/dist/rollcall.js';
import WebSocket from '../../../clientsdk/js/node_modules/ws/wrapper.mjs';

const [name, socket, lock, ...seconds] = process.argv.slice(3);
const [ttl, windDown, interval] = seconds.map((s) => s * 1000);
const exitLost = 76;

async function write({ signal, epoch }) {
  const fence = createConnection(socket).setEncoding('utf8');
  for (let left = windDown; left > 0; ) {
    const began = process.hrtime.bigint();
    const stopping = signal.aborted;
    fence.write(`${name} ${process.pid} ${epoch} ${began}\n`);
    const [over] = await once(fence, 'data');
    if (over === 'true\n') break;
    await sleep(interval);
    if (stopping) left -= Number(process.hrtime.bigint() - began) / 1e6;
  }
  fence.destroy();
}

const client = await connect(process.env.ROLLCALL_ADDR.split(','), { WebSocket });
const terminated = new AbortController();
process.once('SIGTERM', () => terminated.abort());
try {
  for (;;) await client.lead(lock, write, { ttl, signal: terminated.signal });
} catch (error) {
  process.stderr.write(`${error}\n`);
  process.exitCode = error.code === 'lock_lost' ? exitLost : 1;
}
await client.close();
