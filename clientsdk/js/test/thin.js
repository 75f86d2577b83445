// A TCP proxy with little bandwidth towards the client, and a buffer without a limit.

import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

/** Returns {url, bytes}; bytes counts what has reached the clients. */
export async function thinLink(url, bitsPerSecond = Infinity) {
  const link = { bytes: 0 };
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port: new URL(url).port, host: '127.0.0.1', noDelay: true });
    let [queue, freeAt] = [Promise.resolve(), 0];
    near.on('error', () => {}).on('close', () => far.destroy()).pipe(far);
    far.on('error', () => {}).on('close', () => queue.then(() => near.destroy()));
    far.on('data', (data) => {
      const due = (freeAt = Math.max(freeAt, performance.now()) + (8000 * data.length) / bitsPerSecond);
      queue = queue.then(async () => {
        if (due > performance.now()) await sleep(due - performance.now(), undefined, { ref: false });
        link.bytes += data.length;
        near.write(data);
      });
    });
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return Object.assign(link, { url: `http://127.0.0.1:${server.address().port}` });
}
