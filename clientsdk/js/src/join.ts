import { extend } from './copy.js';
import type { Desired } from './desired.js';
import { hasCode, isTransient } from './errors.js';
import type { Socket } from './socket.js';
import type { Grant, Request } from './wire.js';

interface Member {
  /** Follows the device's id in that of the membership. */
  suffix: string;
  desired: Desired;
  wanted(): boolean;
  /** Is also called for a member that is no longer wanted, if an earlier attempt has registered it. */
  accept(grant: Grant): void;
}

const skipped = new Error('the membership needs a request of its own');

/** The attempts to register a lease, together with its memberships if it has any. One that gets no grant here registers by itself. */
export class Join {
  readonly members: Member[] = [];
  #spoiled = false; // a room has made the whole frame unacceptable

  /** Makes one attempt. request is the lease's own registration. */
  async send(socket: Socket, request: Request, repeated: boolean, acceptLease: (grant: Grant) => void): Promise<Grant> {
    if (this.members.length === 0) return socket.call(request, { accept: acceptLease });
    const accept = (device: Grant) => {
      acceptLease(device);
      for (const member of this.members) {
        const grant = grantOf(member, device);
        if (grant) member.accept(grant);
      }
    };
    const rooms: object[] = [];
    let respond!: (response: Promise<Grant>) => void;
    const response = new Promise<Grant>((resolve) => (respond = resolve));
    const register = (member: Member) =>
      member.desired.register(async (spec) => {
        rooms.push(extend(spec, { suffix: member.suffix }));
        const device = await response.catch((error: unknown) => Promise.reject(isTransient(error) ? error : skipped));
        return grantOf(member, device) ?? Promise.reject(skipped);
      }, repeated);
    const registered = this.members.filter((member) => member.wanted()).map(register);
    const call = (rooms: object[]): Promise<Grant> =>
      socket.call(extend(request, { op: 'join', rooms }), { accept }).catch((error: unknown) => {
        if (rooms.length === 0 || !hasCode(error, 'invalid_request', 'too_large')) throw error;
        this.#spoiled = true;
        return call([]);
      });
    respond(call(this.#spoiled ? [] : rooms));
    await Promise.allSettled([response, ...registered]);
    return response;
  }
}

function grantOf({ suffix }: Member, device: Grant): Grant | undefined {
  const id = device.id + suffix;
  const epoch = device.rooms?.find((room) => room.id === id)?.epoch;
  return epoch ? extend(device, { id, epoch, revision: epoch, seq: 0, rooms: undefined }) : undefined;
}
