// The reasons that the cluster gets for a failure. Every reader of the namespace and every receiver of alerts sees them.
// The message of an exception may quote a command line or a URL with its password, so only its type and place leave the process.

/** Marks a Failure. Unlike a class, it is the same in each bundle of this package. */
export const ownReason = Symbol.for('rollcall.Failure');
/** Marks a GiveUp in the same way. */
export const givesUp = Symbol.for('rollcall.GiveUp');

const maxReason = 256; // bytes
const identifier = /^[A-Za-z_$][\w$]{0,63}$/;
const systemCode = /^E[A-Z][A-Z0-9_]{1,48}$/; // such as ENOSPC or ERR_INVALID_URL
const clientFile = /(^|\/)(rollcall|(js|client)\/dist\/node)\.js$/;

/** What Node.js and this client add to their errors. */
interface DetailedError extends Error {
  code?: unknown;
  status?: unknown;
  pid?: unknown;
  cmd?: unknown;
}

/** Returns the reason for any thrown value, such as "Error at backup.js:12 (exit code 1)". */
export function describe(thrown: unknown): string {
  try {
    if (!isError(thrown)) return `a thrown ${thrown === null ? 'null' : typeof thrown}`;
    if (ownReason in thrown) return thrown.message;

    const place = placeOf(thrown);
    const code = codeOf(thrown);
    return `${typeOf(thrown)}${place ? ` at ${place}` : ''}${code ? ` (${code})` : ''}`;
  } catch {
    return 'a thrown object'; // one of its getters has thrown
  }
}

/** Returns the text of a reason that the program has given, which may be an exception. */
export function textOf(reason: unknown): string {
  return isError(reason) ? describe(reason) : String(reason);
}

/** Returns as much of a reason as a node accepts. */
export function fitReason(reason: unknown): string {
  const printable = textOf(reason).slice(0, maxReason).replace(/\p{Cc}/gu, ' ').replace(/\p{Cs}/gu, '');
  const { read } = new TextEncoder().encodeInto(printable, new Uint8Array(maxReason));
  return printable.slice(0, read);
}

/** An error from another context, as under Jest, is no instance of this one's Error. */
function isError(value: unknown): value is DetailedError {
  return value instanceof Error || Object.prototype.toString.call(value) === '[object Error]';
}

/** A subclass often inherits the name "Error". */
function typeOf({ name, constructor }: Error): string {
  return [name, constructor.name].find((type) => type !== 'Error' && identifier.test(type)) ?? 'Error';
}

/** Returns a fact about the error that cannot hold a secret. */
function codeOf({ name, code, status, pid, cmd }: DetailedError): string | undefined {
  if (typeof code === 'string') return (name === 'RollcallError' ? identifier : systemCode).test(code) ? code : undefined;
  if (pid !== undefined && typeof status === 'number') return `exit code ${status}`; // of execSync
  if (cmd !== undefined && typeof code === 'number') return `exit code ${code}`; // of exec
  return undefined;
}

/** Returns the file and line of the innermost frame of the program itself, or else of an installed package. */
function placeOf(error: Error): string | undefined {
  const places = framesOf(error).flatMap(locate).filter(({ path }) => !clientFile.test(path));
  const best = places.find(({ path }) => !path.includes('/node_modules/')) ?? places[0];
  return best && `${best.path.slice(best.path.lastIndexOf('/') + 1)}:${best.line}`;
}

/** Returns the lines of a stack that are certainly frames. A message can have lines that look like them, such as the output of a child. */
function framesOf({ stack = '', message }: Error): string[] {
  if (/^[^:\n]*@/.test(stack)) return stack.split('\n'); // Firefox and Safari leave the message out

  // If the program has changed the message, it is unknown where the original one ends.
  const header = message ? `: ${message}` : (/^[\w$]+/.exec(stack)?.[0] ?? '');
  const start = stack.indexOf(`${header}\n    at `);
  if (start < 0 || (!message && start > 0)) return [];

  // Some libraries append a cause with its message.
  const frames = /^(\n {4}at .*)+/.exec(stack.slice(start + header.length));
  return frames?.[0].split('\n') ?? [];
}

/** Returns the place of a frame, unless it is in Node.js itself or in code without a file. */
function locate(frame: string): { path: string; line: string }[] {
  const [, location = '', line = ''] = /(?:^ {4}at (?:async )?(?:[^(]* \()?|^[^@]*@)(.*):(\d+):\d+\)?$/.exec(frame) ?? [];
  const path = location.replaceAll('\\', '/').replace(/[?#].*/, ''); // the query of a script's URL may hold a key
  return /^(\/|[A-Za-z]:\/|[\w-]+:\/\/.*\/)/.test(path) ? [{ path, line }] : [];
}
