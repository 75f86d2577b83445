// Lets people join rooms through a product's own JavaScript client, with its default settings.
// people.go starts this program. Each line of the standard input gets one line of JSON in response:
//
//   a Plan    loads the client
//   "arrive"  lets everybody join, and reports how long each join took
//   "report"  reports who was seen to leave, and how many people miss somebody
import { createRequire } from 'node:module';
import { performance } from 'node:perf_hooks';
import process from 'node:process';
import { createInterface } from 'node:readline';
import { pathToFileURL, URL } from 'node:url';

/**
 * @typedef {{ host: string, room: string, token: string }} Person
 * @typedef {{ product: 'rollcall' | 'centrifugo', module: string, atOnce: number, roomSize: number, people: Person[] }} Plan
 * @typedef {(person: Person, onLeave: (name: string) => void) => Promise<() => number>} Join
 *   Resolves when the person has the room's list, with a function that counts the people in it.
 */

// Both products get the same WebSocket.
const WebSocket = createRequire(new URL('../../../../clientsdk/js/', import.meta.url))('ws');

/** @type {Record<Plan['product'], (module: string) => Promise<Join>>} */
const products = {
  async rollcall(module) {
    const { connect } = await import(pathToFileURL(module).href);

    return async ({ host, room: name, token }, onLeave) => {
      const client = await connect(`http://${host}`, { WebSocket, getTicket: () => token, rooms: [name] });
      const room = await client.join(name);
      room.on('leave', ({ owner }) => onLeave(owner));
      return () => room.people.length;
    };
  },

  async centrifugo() {
    const { Centrifuge, errorCodes } = await import('centrifuge');

    return ({ host, room, token }, onLeave) => new Promise((resolve, reject) => {
      const client = new Centrifuge(`ws://${host}/connection/websocket`, { websocket: WebSocket, token });
      const users = new Map(); // by connection: the client keeps no list of its own

      // The client reconnects by itself, but leaves it to the application to repeat a call.
      const list = () => client.presence(room).then(({ clients }) => {
        for (const info of Object.values(clients)) users.set(info.client, info.user);
        resolve(() => new Set(users.values()).size);
      }, (error) => ([errorCodes.timeout, errorCodes.connectionClosed].includes(error.code) ? list() : reject(new Error(error.message))));

      client.on('subscribed', () => { // the token names the room
        users.clear();
        void list();
      });
      client.on('join', ({ info }) => users.set(info.client, info.user));
      client.on('leave', ({ info }) => {
        users.delete(info.client);
        onLeave(info.user);
      });
      client.on('disconnected', ({ reason }) => reject(new Error(reason)));
      client.connect();
    });
  },
};

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

/**
 * Writes a response, and returns when the next line has arrived.
 * @param {object} response
 */
async function respond(response) {
  process.stdout.write(`${JSON.stringify(response)}\n`);
  if ((await lines.next()).done) process.exit();
}

/** @type {Plan} */
const plan = JSON.parse((await lines.next()).value);
const join = await products[plan.product](plan.module);
await respond({});

const waiting = plan.people.values(); // shared by the loops below
const [took, counters, left] = [[], [], new Set()];
await Promise.all(Array.from({ length: plan.atOnce }, async () => {
  for (const person of waiting) {
    const began = performance.now();
    counters.push(await join(person, (name) => left.add(name)));
    took.push(performance.now() - began);
  }
}));
await respond({ took });

await respond({ left: [...left], incomplete: counters.filter((count) => count() !== plan.roomSize).length });
process.exit();
