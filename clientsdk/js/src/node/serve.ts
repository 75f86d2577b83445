import { once } from 'node:events';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Client, Registration } from '@rollcall/client';
import { lacksHost, splitAddress } from '../address.js';
import { describe } from '../reason.js';
import { Notifier, within } from '../time.js';

/** A server of `node:http` or `node:https`. Only its methods are named, so that the types of this package do not need those of Node.js. */
export interface HTTPServer {
  readonly listening: boolean;
  close(): unknown;
  closeAllConnections(): void;
  closeIdleConnections(): void;
}

export interface ServeOptions {
  /** For how long the server still takes requests after it has begun to drain, in ms; 5,000 by default. */
  drainDelay?: number;
  /** For how long it then waits for the requests in progress, in ms; 30,000 by default. It may be Infinity. */
  shutdownTimeout?: number;
}

/** A server, or a function that starts the application and returns its server. */
export type ServerSource = HTTPServer | (() => HTTPServer | Promise<HTTPServer>);

const signals = ['SIGTERM', 'SIGINT'] as const;
const reportTimeout = 5000; // for a failed start, which first has to connect
const leaveTimeout = 1000; // then the release continues in the background
const listenTimeout = 2000;
const idleCheck = 100;

/** @internal */
export async function serve(client: Client, registration: Registration, source: ServerSource, options: ServeOptions = {}): Promise<void> {
  const { drainDelay = 5000, shutdownTimeout = 30_000, ...unknown } = options;
  if (Object.keys(unknown).length > 0) throw new TypeError(`serve has no option ${Object.keys(unknown).join(', ')}: it takes drainDelay and shutdownTimeout`);
  if (!(drainDelay >= 0 && shutdownTimeout >= 0)) throw new RangeError('drainDelay and shutdownTimeout are in ms, and must not be negative');
  registration = splitAddress(registration);

  const server = await listen(source, registration.port).catch(async (error: unknown) => {
    await within(reportTimeout, reportFailedStart(client, registration, error), () => undefined).catch(() => undefined); // the caller needs the first error
    throw error;
  });

  const stop = new Notifier();
  const notify = () => stop.notify();
  const connections = trackConnections(server);
  // A client that a node has refused has reported that, and the server runs unlisted.
  const lease = client.closed ? undefined : client.start(withLocation(registration, server));
  for (const signal of signals) process.on(signal, notify);
  server.on('close', notify);
  await stop.wait();

  // Neither wait depends on the cluster, and a further signal cuts each short.
  lease?.update({ state: 'draining' }).catch(() => undefined);
  server.prependListener('request', refuseKeepAlive);
  if (server.listening) await stop.wait(drainDelay);
  if (server.listening) await shutDown(server, connections, stop.wait(shutdownTimeout));

  for (const signal of signals) process.off(signal, notify);
  if (lease) await within(leaveTimeout, lease.stop(), () => undefined);
}

async function listen(source: ServerSource, port: number | undefined): Promise<Server> {
  const server = (typeof source === 'function' && !('listen' in source) ? await source() : source) as Server | undefined;
  if (typeof server?.closeIdleConnections !== 'function') throw new TypeError('serve takes a server of node:http or node:https, such as createServer(app), or a function that returns one');

  // With a host, or in a cluster's worker, listen finishes later, and a second call would bind all interfaces instead.
  // Only a private counter shows that it was called, so the wait has a limit.
  const mayHaveBegun = (server as { _listeningId?: number })._listeningId !== 1;
  if (!server.listening && mayHaveBegun) await within<unknown>(listenTimeout, once(server, 'listening'), () => undefined);

  if (!server.listening) await once(server.listen(port), 'listening');
  return server;
}

/** Defaults the address and the port to the server's. The client replaces an address that stands for all interfaces. */
function withLocation(registration: Registration, server: Server): Registration {
  const bound = server.address();
  if (!bound || typeof bound === 'string') return registration;

  const address = registration.address || (lacksHost(bound) ? undefined : bound.address);
  return { ...registration, address, port: registration.port || bound.port };
}

/** Records a death of an instance that is never listed: a critical check makes it drain from the start. */
async function reportFailedStart(client: Client, registration: Registration, error: unknown): Promise<void> {
  // The port may be in use because an instance with this id is running, whose lease must not be taken over.
  const isTaken = registration.id && (await client.list({ service: registration.service, prefix: registration.id })).some(({ id }) => id === registration.id);
  if (isTaken) registration = { ...registration, id: undefined };

  const critical = { ...registration, check: { status: 'critical' } };
  // An invalid address or port may be why the start has failed, and the cluster refuses it too.
  const lease = await client.register(critical).catch(() => client.register({ ...critical, address: undefined, port: undefined }));
  await lease.leave({ failed: true, reason: `cannot start: ${describe(error)}` });
}

function trackConnections(server: Server): Set<Socket> {
  const connections = new Set<Socket>();
  server.on('connection', (socket: Socket) => connections.add(socket.once('close', () => connections.delete(socket))));
  return connections;
}

function refuseKeepAlive(_: IncomingMessage, response: ServerResponse): void {
  response.setHeader('connection', 'close');
}

/** Closes the server, and at the end of grace all connections that are left. grace also ends when the server has closed. */
async function shutDown(server: Server, connections: Set<Socket>, grace: Promise<void>): Promise<void> {
  server.close();
  // close waits for a connection that has never sent a request, and leaves a busy one open after its response.
  for (const socket of connections) if (socket.bytesRead === 0) socket.destroy();
  const timer = setInterval(() => server.closeIdleConnections(), idleCheck);
  await grace;

  clearInterval(timer);
  server.closeAllConnections();
  for (const socket of connections) socket.destroy(); // WebSockets
}
