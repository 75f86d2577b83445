// A device in JavaScript. Its argument is the path of the client's module.
import process from 'node:process';

import WebSocket from '../../../clientsdk/js/node_modules/ws/wrapper.mjs';

const { connect } = await import(process.argv[2]);
const { ROLLCALL_ADDR, ROLLCALL_NS } = process.env;

const device = await connect(ROLLCALL_ADDR.split(','), { WebSocket, ns: ROLLCALL_NS, id: 'valve-7', owner: 'valve-7', ttl: 10_000 });
device.on('message', ({ body }) => void process.stdout.write(`${body}\n`));
