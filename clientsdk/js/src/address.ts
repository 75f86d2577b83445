import type { Socket } from './socket.js';

interface Location {
  address?: string;
  port?: number;
}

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

/** Adds the address from which this machine reaches the node, if the runtime knows it. Other clients can most likely reach it there. */
export async function withOwnHost<T extends object>(fields: T, socket: Socket): Promise<T> {
  const address = await socket.localAddress();
  return address ? { ...fields, address } : fields;
}
