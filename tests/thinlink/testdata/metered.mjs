// A device in Node.js with a TTL of five minutes.
import process from 'node:process';

import { connectFromEnv } from '../../../clientsdk/js/dist/node.js';

const device = await connectFromEnv({ id: 'valve-7', owner: 'valve-7', ttl: 300_000 });
device.on('message', ({ body }) => void process.stdout.write(`${body}\n`));
