import { isRecord } from './copy.js';
import { builtin, isNode } from './machine.js';
import { fits, maxMetaPairs, maxMetaValue, type Meta } from './wire.js';

/** Adds the name of this host, so that an alert can say where a lease ran. A meta that has one, has no space for it or is invalid stays as it is. */
export function withHostName(meta: Meta | undefined): Meta | undefined {
  const name = isNode() && builtin('os')?.hostname();
  const given = meta ?? {};
  if (!name || !fits(name, maxMetaValue) || !isRecord(given)) return meta;

  const hasSpace = Object.keys(given).length < maxMetaPairs;
  return hasSpace && given.rollcall_host === undefined ? { ...given, rollcall_host: name } : meta;
}
