// Without this, the leases of a crashed process expire a TTL later, and their end records do not say why.

import type { Client } from '@rollcall/client';
import { describe, fitReason } from '../reason.js';
import { type Batch, sendBlocking, type Target } from './blocking.js';

/** The way to a client's cluster over HTTP. */
export interface Access {
  ns: string | undefined;
  targets(): Target[];
}

/** The fields of a leave. They are the same in a frame and in a query. */
interface Leave {
  id: string;
  epoch: number;
  failed?: true;
  reason?: string;
}

const maxExitDelay = 5000; // a program that exits later has survived the exception
const reportTimeout = 3000;
const orderlyCodes = [0, 130, 143]; // by convention, the last two follow SIGINT and SIGTERM

const clients = new Map<Client, Access>();
let uncaught: { reason: string; at: number } | undefined;

/** Makes the client's services leave as failed if the process exits with an error. Locks expire, because their work may run in other processes. */
export function reportCrashes(client: Client, access: Access): void {
  if (clients.size === 0) process.on('uncaughtExceptionMonitor', noteError).on('exit', leaveAsFailed);
  clients.set(client, access);

  client.on('state', () => {
    if (!client.closed || !clients.delete(client) || clients.size > 0) return;
    process.off('uncaughtExceptionMonitor', noteError).off('exit', leaveAsFailed);
  });
}

function noteError(error: unknown, origin: string): void {
  uncaught = { reason: `${origin === 'unhandledRejection' ? 'unhandled rejection' : 'uncaught exception'}: ${describe(error)}`, at: performance.now() };
}

/** Only the exit shows that an exception was fatal: the program may have a handler. */
function reasonFor(code: number): string | undefined {
  if (code !== 0 && uncaught && performance.now() - uncaught.at <= maxExitDelay) return fitReason(uncaught.reason);
  return orderlyCodes.includes(code) ? undefined : `exit code ${code}`;
}

/**
 * Sends each leave in two ways, because the event loop will not run again. The session needs no new connection or thread, but it may be
 * reconnecting, and TLS holds back a write until the event loop has completed the previous one.
 */
function leaveAsFailed(code: number): void {
  const reason = reasonFor(Number(code));
  if (reason === undefined) return;

  const batches: Batch[] = [];
  for (const [client, access] of clients) {
    const leaves = leavesOf(client, reason);
    if (leaves.length === 0) continue;

    sendOnSession(client, leaves);
    batches.push({ method: 'DELETE', paths: leaves.map((leave) => pathOf(leave, access.ns)), targets: access.targets() });
  }
  if (batches.length > 0) sendBlocking(batches, reportTimeout);
}

/** A lease that was already leaving in order has not failed. */
function leavesOf(client: Client, reason: string): Leave[] {
  const granted = [...client.leases].filter(({ isGranted }) => isGranted);
  return granted.map(({ id, epoch, state, failure }) => {
    const why = state === 'disconnected' ? failure : reason;
    return why === undefined ? { id, epoch } : { id, epoch, failed: true, reason: why };
  });
}

function sendOnSession({ socket }: Client, leaves: Leave[]): void {
  if (!socket) return;

  socket.connection?.cork?.();
  for (const leave of leaves) socket.call({ op: 'leave', ...leave }).catch(() => undefined);
  socket.connection?.uncork?.();
}

function pathOf({ id, ...fields }: Leave, ns: string | undefined): string {
  const query = Object.entries({ ...fields, ns: ns ?? 'default' }).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
  return `/v1/leases/${encodeURIComponent(id)}?${query.join('&')}`;
}
