// Without this, the leases of a crashed process expire a TTL later, and their end records do not say why.

import type { Client } from '@rollcall/client';
import { describe } from '../reason.js';

const maxExitDelay = 5000; // a program that exits later has survived the exception

const clients = new Set<Client>();
let uncaught: { reason: string; at: number } | undefined;

/** Makes the client's services leave as failed if an uncaught exception or rejection ends the process. It does not affect the exit. */
export function reportCrashes(client: Client): void {
  if (clients.size === 0) process.on('uncaughtExceptionMonitor', noteError).on('exit', leaveAsFailed);
  clients.add(client);

  client.on('state', () => {
    if (!client.closed || !clients.delete(client) || clients.size > 0) return;
    process.off('uncaughtExceptionMonitor', noteError).off('exit', leaveAsFailed);
  });
}

function noteError(error: unknown, origin: string): void {
  uncaught = { reason: `${origin === 'unhandledRejection' ? 'unhandled rejection' : 'uncaught exception'}: ${describe(error)}`, at: performance.now() };
}

/** Only the exit shows that the exception was fatal: the program may have a handler. */
function leaveAsFailed(code: number): void {
  if (code === 0 || !uncaught || performance.now() - uncaught.at > maxExitDelay) return;
  for (const client of clients) client.crash(uncaught.reason);
}
