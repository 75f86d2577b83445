// Keeps people in rooms of ten through the JavaScript client, with its default settings. Each has one
// address, as behind a load balancer. return_test.go starts this program and gives it a Plan.
// It prints a Report when everybody has arrived, and another for each line of its standard input.
import { Buffer } from 'node:buffer';
import { createPrivateKey, sign } from 'node:crypto';
import { createRequire } from 'node:module';
import process from 'node:process';
import { createInterface } from 'node:readline';
import { createSecureContext } from 'node:tls';
import { URL } from 'node:url';

import { connect } from '../../../clientsdk/js/dist/rollcall.js';

/**
 * @typedef {{ key: string, audience: string, addresses: string[], arriveAt: string, first: number, people: number }} Plan
 *   If arriveAt is set, all addresses lead to that node until everybody has arrived.
 * @typedef {{ connected: number, left: number }} Report
 */

const roomSize = 10;
const arrivalsAtOnce = 25;

const DirectSocket = createRequire(new URL('../../../clientsdk/js/', import.meta.url))('ws');

/** @type {Plan} */
const plan = JSON.parse(process.env.PLAN ?? '');
const key = createPrivateKey(plan.key);
const secureContext = createSecureContext(); // shared, which makes handshakes cheaper
const clients = [];
const left = new Set();
let detour = plan.arriveAt;

class WebSocket extends DirectSocket {
  /**
   * @param {string} address
   * @param {string[]} protocols
   */
  constructor(address, protocols) {
    const url = new URL(address);
    url.host = detour || url.host;
    super(url, protocols, { secureContext });
  }
}

/**
 * @param {string} name
 * @param {string} room
 * @returns {string}
 */
function signTicket(name, room) {
  const claims = { aud: plan.audience, sub: name, join: [room], exp: Math.floor(Date.now() / 1000) + 1800 };
  const text = [{ alg: 'EdDSA', typ: 'JWT' }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.');
  return `${text}.${sign(null, Buffer.from(text), key).toString('base64url')}`;
}

/** @param {number} number */
async function arrive(number) {
  const name = `room-${Math.floor(number / roomSize)}`;
  const ticket = signTicket(`person-${number}`, name);
  const address = plan.addresses[number % plan.addresses.length];

  const client = await connect(address, { WebSocket, getTicket: () => ticket, rooms: [name] });
  clients.push(client);

  const room = await client.join(name);
  room.on('leave', ({ owner }) => left.add(owner));
}

function report() {
  const connected = clients.filter((client) => client.state === 'connected').length;
  process.stdout.write(`${JSON.stringify({ connected, left: left.size })}\n`);
}

const waiting = Array(plan.people).keys(); // shared by the loops
await Promise.all(Array.from({ length: arrivalsAtOnce }, async () => {
  for (const number of waiting) await arrive(plan.first + number);
}));
detour = '';
report();

createInterface({ input: process.stdin }).on('line', report).on('close', () => process.exit());
