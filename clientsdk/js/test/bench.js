// What the people of a room cost a reader, on one node. CLIENT and ROLLCALL name another client module and program.

import { setTimeout as sleep } from 'node:timers/promises';
import WebSocket from 'ws';
import { startDev } from '../../../api/dashboard/browser/nodes.js';
import { thinLink } from './thin.js';

const { connect } = await import(process.env.CLIENT ?? '../dist/rollcall.js');
const node = await startDev();
const arrive = (owner, url = node.url, options = {}) => connect(url, { WebSocket, owner, ...options });

async function fill(room, size) {
  const rooms = [];
  for (let i = 0; i < size; i++) rooms.push(await (await arrive(`person${i}@example.org`)).join(room, { name: `Person ${i}` }, { people: false }));
  return rooms;
}

/** Fifteen people move their cursors ten times per second for 20 s. */
async function cursors(room, padding) {
  const movers = await fill(room, 15);
  const [fast, thin] = [await thinLink(node.url), await thinLink(node.url, 400_000)];
  const [desk, phone] = [await (await arrive('desk', fast.url)).join(room), await (await arrive('phone', thin.url, { ttl: 8000 })).join(room)];
  let [moves, lag, leaves] = [0, 0, 0];
  desk.on('leave', () => leaves++);
  fast.bytes = 0;
  const timers = [];
  for (const mover of movers) {
    timers.push(setInterval(() => mover.update({ at: `${Date.now()}${padding}` }).then(() => moves++), 100));
    await sleep(100 / movers.length);
  }
  for (const end = Date.now() + 20_000; Date.now() < end; await sleep(50)) {
    lag = Math.max(lag, ...phone.people.map(({ meta }) => Date.now() - parseInt(meta.at) || 0));
  }
  timers.forEach(clearInterval);
  console.log(`${room}: ${Math.round(fast.bytes / moves)} bytes per changed key; the oldest cursor at 400 kbit/s: ${lag} ms; false leaves: ${leaves}`);
}

await cursors('cursors', '');
await cursors('cursors of 500 bytes', '.'.repeat(487));
await fill('crowd', 1000);
const link = await thinLink(node.url);
const { count } = await (await arrive('reader', link.url)).observe('crowd');
console.log(`the list of ${count} members: ${Math.round(link.bytes / 1000)} KB`);
process.exit(0);
