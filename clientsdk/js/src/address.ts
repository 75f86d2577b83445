import { isNode } from './machine.js';
import type { Socket } from './socket.js';

interface Location {
  address?: string;
  port?: number;
}

const loopback = /^(::ffff:)?127\.|^::1$/;

/** Separates the port from HOST:PORT, :PORT or [IPv6]:PORT. Any other address is free text, and so is one that contradicts the port. */
export function splitAddress<T extends Location>(fields: T): T {
  const [, ipv6, host = ipv6, digits] = /^\s*(?:\[([^\]]+)\]|([\w.-]*)):(\d+)\s*$/.exec(String(fields.address)) ?? [];
  const port = Number(digits);
  return port > 0 && port < 65_536 && port === (fields.port || port) ? { ...fields, address: host, port } : fields;
}

/** Reports whether callers would have a port, but no host: none is given, or one that stands for all interfaces. */
export function lacksHost({ address, port }: Location): boolean {
  return Boolean(port) && /^(0\.0\.0\.0|\[?[0:]*::[0:]*\]?)?$/.test(address ?? '');
}

/**
 * Adds the address from which this machine reaches the node, because other clients can most likely reach it there. They cannot if it is a
 * loopback address, so the host is then left to the node. A browser adds nothing.
 */
export function withOwnHost<T extends object>(fields: T, { connection }: Socket): T {
  const own = connection?.localAddress;
  const address = own && !loopback.test(own) ? own : '0.0.0.0';
  return isNode() ? { ...fields, address } : fields;
}
