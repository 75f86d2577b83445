import { createPrivateKey, KeyObject, sign } from 'node:crypto';

/** A list has names, or prefixes that end in `*`. A missing list allows nothing. */
export interface TicketClaims {
  owner: string;
  /** ROLLCALL_NS by default, or else `default`. */
  ns?: string;
  /** How long the ticket is valid, in ms; five minutes by default, and at most an hour. */
  ttl?: number;
  /** The rooms that the owner may enter and write to. */
  join?: readonly string[];
  /** The rooms that the owner may enter, but not write to. */
  listen?: readonly string[];
  /** The rooms that the owner may observe. */
  see?: readonly string[];
  /** The owners whose presence is visible. */
  follow?: readonly string[];
  /** The owners who may be written to. */
  send?: readonly string[] | 'follow';
  /** What the others in a room see as the person's `profile`. */
  profile?: object;
}

const lists = ['join', 'listen', 'see', 'follow', 'send'];

/** Returns a ticket. The key is a private Ed25519 or P-256 key, in PEM or as a KeyObject. */
export function signTicket(key: string | Uint8Array | { type: string }, claims: TicketClaims): string {
  const { owner, ns = process.env.ROLLCALL_NS, ttl = 300_000, profile, ...permissions } = claims;
  if (!owner || typeof owner !== 'string') throw new TypeError('a ticket needs an owner, which is a string');
  if (!(ttl >= 1000 && ttl <= 3_600_000)) throw new RangeError('ttl is in ms, and must be from a second to an hour');
  for (const [name, list = []] of Object.entries(permissions)) {
    if (!lists.includes(name)) throw new TypeError(`signTicket has no option ${name}: it takes owner, ns, ttl, profile, ${lists.join(', ')}`);
    if (Array.isArray(list) ? list.some((entry) => typeof entry !== 'string') : name !== 'send' || list !== 'follow') throw new TypeError(`${name} takes an array of strings`);
  }
  const secret = privateKey(key);
  const [alg, hash] = secret.asymmetricKeyType === 'ec' ? ['ES256', 'sha256'] : ['EdDSA', null];
  const iat = Math.floor(Date.now() / 1000);
  const payload = { aud: `rollcall:${ns || 'default'}`, sub: owner, iat, exp: iat + Math.ceil(ttl / 1000), ...permissions, public_profile: profile };
  const signed = [{ alg, typ: 'JWT' }, payload].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${signed}.${sign(hash, Buffer.from(signed), { key: secret, dsaEncoding: 'ieee-p1363' }).toString('base64url')}`;
}

function privateKey(given: unknown): KeyObject {
  let cause;
  try {
    const key = given instanceof KeyObject ? given : createPrivateKey(given as string);
    if (key.type === 'private' && (key.asymmetricKeyType === 'ed25519' || key.asymmetricKeyDetails?.namedCurve === 'prime256v1')) return key;
  } catch (error) {
    cause = error;
  }
  throw new TypeError('signTicket needs the content of a private Ed25519 or P-256 key, such as openssl genpkey -algorithm ed25519 prints', { cause });
}
