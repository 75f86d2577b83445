import { readFileSync, statSync } from 'node:fs';
import { resolve } from 'node:path';

/** A token, and the CAs whose nodes may get it. */
export interface Trust {
  token: string;
  /** The first 20 bytes of the SHA-256 of the CA's public key, or undefined if the token names no CA. */
  pin: bigint | undefined;
  /** In PEM. Without them the system's CAs apply. */
  authorities: string;
}

/** Matches a token, even one that is cut off or in quotes. */
export const tokenLike = /^rc_\w*_|_[a-z2-7]{52}|rcsecret_/;
const tokenFormat = /^(rc_[a-z0-9]{1,16}_[a-z2-7]{52}(?:_([a-z2-7]{32}))?)_([0-9a-f]{8})$/;
const base32 = 'abcdefghijklmnopqrstuvwxyz234567';

/** The token and the CA file, which may be replaced while the program runs. */
export class Credentials {
  #trust: Trust;
  #tokenFile: string;
  #cacert: string;
  #readAt = performance.now();

  constructor(token = '', tokenFile = '', cacert = '') {
    if (token && tokenFile) throw new TypeError('both a token and a token file are given: set only one');
    if (tokenLike.test(tokenFile) || tokenLike.test(cacert)) throw new TypeError('a token is given in place of a path');
    this.#trust = { ...parseToken(token), authorities: '' };
    this.#read(tokenFile, cacert);
    const rereadable = (path: string) => (path && statSync(path).isFile() ? resolve(path) : ''); // unlike a pipe
    this.#tokenFile = rereadable(tokenFile);
    this.#cacert = rereadable(cacert);
  }

  get reloads(): boolean {
    return this.#tokenFile !== '';
  }

  /** Reads the files unless that was done within maxAge ms. It returns the same object until one of them changes. */
  current(maxAge = 0): Trust {
    if (performance.now() - this.#readAt < maxAge) return this.#trust;
    this.#readAt = performance.now();
    try {
      this.#read(this.#tokenFile, this.#cacert);
    } catch {
      // A file is missing or half written, so its last content stays in use.
    }
    return this.#trust;
  }

  #read(tokenFile: string, cacert: string): void {
    if (tokenFile) {
      const token = readFileSync(tokenFile, 'utf8').trim();
      if ('rc_'.startsWith(token)) throw new TypeError(`${tokenFile} holds no token`);
      if (token !== this.#trust.token) this.#trust = { ...this.#trust, ...parseToken(token) };
    }
    if (cacert) {
      const authorities = readFileSync(cacert, 'utf8');
      if (!authorities.includes('-----END CERTIFICATE-----')) throw new TypeError(`${cacert} holds no PEM certificate`);
      if (authorities !== this.#trust.authorities) this.#trust = { ...this.#trust, authorities };
    }
  }
}

/** A token that does not resemble a cluster's may be meant for a proxy, and passes. */
function parseToken(token: string): Pick<Trust, 'token' | 'pin'> {
  if (token.includes('rcsecret_')) throw new TypeError('this is the secret of the nodes: rollcall secret show admin-token prints a token');
  const [, body, pin, checksum = ''] = tokenFormat.exec(token) ?? [];
  if (body ? crc32(body) !== parseInt(checksum, 16) : tokenLike.test(token) || /[^ -~]/.test(token)) {
    throw new TypeError('the token is cut off or mistyped: copy the whole line that rollcall token create printed');
  }
  return { token, pin: pin?.split('').reduce((sum, digit) => sum * 32n + BigInt(base32.indexOf(digit)), 0n) };
}

/** node:zlib has this only from Node.js 20.15. */
function crc32(text: string): number {
  let sum = ~0;
  for (const byte of Buffer.from(text)) {
    sum ^= byte;
    for (let bit = 0; bit < 8; bit++) sum = (sum >>> 1) ^ (sum & 1 ? 0xedb88320 : 0);
  }
  return ~sum >>> 0;
}
