import { type Client, type InitialRoom, type Message, type Meta, type Person, type Profile, RollcallError, type Room } from '@rollcall/client';
import { codeOf, retry, until } from './retry.js';

export interface RoomOptions {
  /** What others see as this person's meta. A key that disappears is removed. */
  meta?: Partial<Meta>;
  /** Watches the room without appearing in it. */
  observe?: boolean;
  /** With false the room has only `count`, which is much cheaper for a crowd. */
  people?: boolean;
  onMessage?: (message: Message) => unknown;
}

/** P is the type of the profiles that the backend signs. */
export interface RoomState<P = Profile> {
  people: readonly (Person & { readonly profile?: P })[];
  count: number;
  /** The client has entered the room. It stays true while the client reconnects. */
  ready: boolean;
  /** Why the client is not in the room, or why the meta was refused. */
  error: Error | undefined;
  /** It rejects unless the room is ready. */
  send: Room['send'];
  /** It does nothing unless the room is ready and joined. */
  flag: Room['flag'];
}

export const outside: RoomState = {
  people: [],
  count: 0,
  ready: false,
  error: undefined,
  send: () => Promise.reject(new RollcallError('closed', 'the client is not in the room: wait until it is ready')),
  flag: () => undefined,
};

/** Keeps a client in a room for all the components that use it. */
export class SharedRoom {
  state = outside;
  /** The options of each component, with the latest change last. Call sync after a change. */
  readonly users = new Set<RoomOptions>();

  #name: string;
  #options: RoomOptions;
  #onChange: (newError?: Error) => void;
  #running: AbortController | undefined;
  #room: Room | undefined;
  #initial: { meta: string; cancel: AbortController } | undefined; // meta is JSON
  #sent = new Map<string, string | undefined>(); // the meta; a refused update leaves its keys undefined

  constructor(name: string, options: RoomOptions, onChange: (newError?: Error) => void) {
    this.#name = name;
    this.#options = options;
    this.#onChange = onChange;
  }

  /** Enters with another client, if any. The last one stays for its grace period, so that nobody sees a leave. */
  setClient(client: Client | undefined): void {
    this.#running?.abort();
    this.#room = undefined;
    this.state = outside;
    const { signal } = (this.#running = new AbortController());
    // The connection reports why a client has ended.
    if (client) void retry(signal, () => this.#stay(client, signal), (error) => client.state === 'disconnected' || this.#set({ ...outside, error }));
  }

  /** Returns what the next client should enter as it connects. A leave or another meta cancels that. */
  initial(): InitialRoom | undefined {
    if (this.#options.observe || this.users.size === 0) return undefined;
    const { cancel } = (this.#initial = { meta: JSON.stringify([...this.#meta()]), cancel: new AbortController() });
    return { name: this.#name, meta: Object.fromEntries(this.#meta()), people: this.#options.people, signal: cancel.signal };
  }

  leave(): void {
    this.#initial?.cancel.abort();
    this.#room?.leave().catch(() => undefined); // it fails only if the client has closed
    this.setClient(undefined);
  }

  /** Applies the users' meta and listeners. */
  sync(): void {
    const room = this.#room;
    if (!room && this.users.size > 0 && this.#initial?.meta !== JSON.stringify([...this.#meta()])) this.#initial?.cancel.abort();
    if (!room || this.#options.observe) return;
    // Without a listener, messages wait in the mailbox.
    if ([...this.users].some((user) => user.onMessage)) room.on('message', this.#deliver);
    else room.off('message', this.#deliver);

    const meta = this.#meta();
    const changed = [...meta.keys(), ...this.#sent.keys()].filter((key) => !meta.has(key) || meta.get(key) !== this.#sent.get(key));
    if (changed.length === 0 || this.users.size === 0) return;
    this.#sent = meta;
    room.update(Object.fromEntries(changed.map((key) => [key, meta.get(key) ?? null]))).then(
      () => room === this.#room && this.state.error && this.#set({ error: undefined }),
      (error: Error) => {
        if (room !== this.#room) return;
        for (const key of changed) this.#sent.set(key, undefined);
        this.#set({ error });
      },
    );
  }

  async #stay(client: Client, signal: AbortSignal): Promise<void> {
    // If the refresh fails, the join reports the refusal again.
    if (codeOf(this.state.error) === 'forbidden') await client.refreshTicket().catch(() => undefined);
    const meta = this.#meta();
    const options = { people: this.#options.people, signal };
    const room = await (this.#options.observe ? client.observe(this.#name, options) : client.join(this.#name, Object.fromEntries(meta), options));
    if (signal.aborted) return room.leave();
    await until(signal, (done) => {
      const view = () => ({ people: room.people, count: room.count });
      this.#room = room;
      this.#sent = meta;
      this.sync();
      this.#set({ ...view(), ready: true, error: undefined, send: room.send.bind(room), flag: this.#options.observe ? outside.flag : room.flag.bind(room) });
      return [room.on('change', () => signal.aborted || this.#set(view())), room.on('closed', done)];
    }).finally(() => {
      if (room === this.#room) this.#room = undefined;
    });
  }

  #meta(): Map<string, string> {
    return new Map([...this.users].flatMap(({ meta }) => Object.entries(meta ?? {}).filter((entry): entry is [string, string] => entry[1] != null)));
  }

  #deliver = (message: Message) => Promise.all([...this.users].map((user) => user.onMessage?.(message)));

  #set(changes: Partial<RoomState>): void {
    const isNew = codeOf(changes.error) !== codeOf(this.state.error);
    this.state = { ...this.state, ...changes };
    this.#onChange(isNew ? changes.error : undefined);
  }
}
