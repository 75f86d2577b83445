import type { WebSocketConstructor } from './socket.js';

type WS = new (url: string, protocol: string) => { send(data: string | Uint8Array, options?: { binary: boolean; fin: boolean }): void };

const maxFragment = 47; // bytes

// A class per client would give each socket a shape of its own, which defeats the engine's optimization of all code that touches it.
const subclasses = new WeakMap<WebSocketConstructor, WebSocketConstructor>();

/**
 * Makes the class of the package `ws` work in a bundle of Next.js, and returns any other class as it is. That bundle has an empty module in
 * place of the optional `bufferutil`, so `ws` throws when it masks a frame of more than maxFragment bytes. The message then goes in fragments.
 */
export function tolerateBundling(WebSocket: WebSocketConstructor): WebSocketConstructor {
  if (!(WebSocket.prototype as { terminate?: unknown } | undefined)?.terminate) return WebSocket;

  const subclass = subclasses.get(WebSocket) ?? withFragments(WebSocket);
  subclasses.set(WebSocket, subclass);
  return subclass;
}

function withFragments(WebSocket: WebSocketConstructor): WebSocketConstructor {
  return class extends (WebSocket as WS) {
    override send(text: string): void {
      try {
        super.send(text);
      } catch (error) {
        if (!String(error).includes('mask is not a function')) throw error;
        const bytes = new TextEncoder().encode(text);
        for (let i = 0; i < bytes.length; i += maxFragment) super.send(bytes.subarray(i, i + maxFragment), { binary: false, fin: i + maxFragment >= bytes.length });
      }
    }
  };
}
