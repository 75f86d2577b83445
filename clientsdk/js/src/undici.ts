// The WebSocket of Node.js, which comes from undici, cannot be aborted: after close it waits for the peer, and keeps the process running.

import { builtin, type Connection } from './machine.js';

/** What the diagnostics channels publish. Each has only some of the fields. */
interface Diagnostic {
  request: { headers: string[] };
  socket: Connection;
}

/**
 * Calls dial, and then onConnection with each connection that undici opens or reuses for that WebSocket, until stop is called.
 * It finds none for any other WebSocket.
 */
export function traceDial<T>(dial: () => T, onConnection: (connection: Connection) => void): { ws: T; stop: () => void } {
  let key: string | undefined; // random, so it identifies the request, also if undici repeats it over HTTP/1.1

  const stop = subscribe('undici:client:sendHeaders', ({ request, socket }) => key && request.headers.includes(key) && onConnection(socket));
  const whileDialing = [
    subscribe('undici:request:create', ({ request }) => (key = /sec-websocket-key,([^,]+)/.exec(String(request.headers))?.[1])),
    subscribe('net.client.socket', ({ socket }) => key && onConnection(socket)),
  ];
  try {
    return { ws: dial(), stop };
  } finally {
    for (const unsubscribe of whileDialing) unsubscribe();
    if (!key) stop();
  }
}

function subscribe(name: string, listener: (message: Diagnostic) => void): () => void {
  const channels = builtin('diagnostics_channel');
  channels?.subscribe(name, listener);
  return () => channels?.unsubscribe(name, listener);
}
