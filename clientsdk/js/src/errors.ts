import { givesUp, ownReason, textOf } from './reason.js';
import type { Problem } from './wire.js';

/** A refusal by the server, or a failure of the client. */
export class RollcallError extends Error {
  override name = 'RollcallError';
  /** The code of the server's problem, or `banned`, `closed`, `evicted`, `kicked`, `locked`, `lock_lost`, `logged_out`, `no_listener`, `no_websocket`, `timeout` or `ticket_failed`. `request` adds `disconnected`, `http_error` and `untrusted`. */
  readonly code: string;
  /** The server's response, if the server refused. */
  readonly problem: Problem | undefined;

  constructor(code: string, message: string, options: { problem?: Problem; cause?: unknown } = {}) {
    super(message, options);
    this.code = code;
    this.problem = options.problem;
  }
}

/**
 * Throw this to give the reason of a failure or a nack yourself. The cluster gets no message of any other exception.
 * Every reader of the namespace and every receiver of its alerts sees the message.
 */
export class Failure extends Error {
  override name = 'Failure';

  /** An exception as the reason gives only its type and place, and becomes the cause. */
  constructor(reason?: unknown, options?: ErrorOptions) {
    super(textOf(reason ?? ''), options ?? (reason instanceof Error ? { cause: reason } : {}));
  }

  /** @internal */
  get [ownReason](): boolean {
    return true;
  }
}

/** A listener throws this if no retry can help. The message then becomes a dead letter at once, and the later ones continue. */
export class GiveUp extends Failure {
  override name = 'GiveUp';

  /** @internal */
  get [givesUp](): boolean {
    return true;
  }
}

export function refusal(problem: Problem): RollcallError {
  // The node's advice is for the command.
  const message = problem.reason === 'no_token' ? 'this node requires a token: pass the option token or getTicket to connect, or set ROLLCALL_TOKEN for connectFromEnv' : problem.detail;
  return new RollcallError(problem.code, message, { problem });
}

export function hasCode(error: unknown, ...codes: string[]): error is RollcallError {
  return error instanceof RollcallError && codes.includes(error.code);
}

/** Reports whether a lease, or the parent that a registration named, has ended. */
export function isGone(error: unknown): error is RollcallError {
  return hasCode(error, 'lease_ended', 'lease_not_found', 'superseded');
}

/** Reports whether the same request is likely to succeed within seconds. */
export function isTransient(error: unknown): error is RollcallError {
  return hasCode(error, 'disconnected', 'no_leader', 'too_stale', 'overloaded', 'rate_limited', 'internal');
}

/** Reports whether a ticket was refused because of a kick, so that a newer one will work. */
export function isKick(error: unknown): boolean {
  return error instanceof RollcallError && error.problem?.ban !== undefined && !error.problem.ban.until;
}

/** Reports whether an owner has too many leases. After a reload that passes when those of the old page end. */
export function isOwnerFull(error: unknown): error is RollcallError {
  return hasCode(error, 'quota_exceeded') && error.problem?.subcode === 'owner_leases';
}

export function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown), { cause: thrown });
}
