import { fits } from './wire.js';

const notInKey = /[^\w.~:@+|='#-]+/g;
let lastDigest: Promise<ArrayBuffer> | undefined; // digests may finish in any order, but contenders must queue in the order of their calls

export function checkLockName(name: string): void {
  if (!name || !fits(name, 255) || /\p{Cc}/u.test(name)) throw new TypeError('the name of a lock must be 1 to 255 bytes of text without control characters');
}

/** Reports whether the cluster knows a lock by this very name. */
export function isKey(name: string): boolean {
  return name.length <= 90 && name.search(notInKey) < 0 && name !== '.' && name !== '..';
}

/** Returns the key of a name that fails isKey. All clients and the command compute the same one. */
export async function hashedKey(name: string): Promise<string> {
  const next = crypto.subtle.digest('SHA-256', new TextEncoder().encode(name));
  const digest = new DataView(await (lastDigest = Promise.allSettled([lastDigest]).then(() => next)));
  return `${name.replace(notInKey, '_').slice(0, 73)}~${digest.getBigUint64(0).toString(16).padStart(16, '0')}`;
}
