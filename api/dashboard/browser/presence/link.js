import { once } from 'node:events';
import { connect, createServer } from 'node:net';

/**
 * Starts a TCP proxy to a node, which can be slow or down.
 * @param {import('../nodes.js').RollcallNode} node
 * @param {number} roundTrip in ms
 */
export async function startLink(node, roundTrip = 0) {
  const url = new URL(node.url);
  const target = { host: url.hostname, port: Number(url.port) };
  /** @type {Set<import('node:net').Socket>} */
  const open = new Set();
  let isDown = false;
  const server = createServer((near) => {
    if (isDown) return near.destroy();
    open.add(near.on('close', () => open.delete(near)));
    const far = connect(target);
    for (const [from, to] of [[near, far], [far, near]]) {
      from.unref().on('error', () => {});
      from.on('data', (data) => setTimeout(() => to.write(data), roundTrip / 2));
      from.on('close', () => setTimeout(() => to.end(), roundTrip / 2));
    }
    near.pause();
    setTimeout(() => near.resume(), roundTrip); // TCP's handshake
  });
  await once(server.unref().listen(0, '127.0.0.1'), 'listening');
  url.port = String(/** @type {import('node:net').AddressInfo} */ (server.address()).port);
  return {
    url: url.origin,
    open,
    /** @param {boolean} down */
    setDown(down) {
      isDown = down;
      if (down) for (const socket of open) socket.destroy();
    },
  };
}
