import { type Client, type InitialRoom, type Message, type Meta, type Missed, type Person, type Profile, RollcallError, type Room } from '@rollcall/client';
import { codeOf, retry, until } from './retry.js';

export interface RoomOptions {
  /** What others see as this person's meta. A key that disappears is removed. */
  meta?: Partial<Meta>;
  /** Watches the room without appearing in it. */
  observe?: boolean;
  /** With false the room has only `count`, which is much cheaper for a crowd. */
  people?: boolean;
  onMessage?: (message: Message) => unknown;
  /** Called when the component has joined, and whenever messages may have been missed since: fetch the history then. */
  onMissed?: (missed: Missed) => unknown;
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

const dispatched = new WeakSet<Message>(); // all components get a message at once, so that none waits for another

interface Store {
  /** With the latest change of options last. */
  rooms: Set<RoomHandle>;
  onRoomChange(newError?: Error): void;
}

/** The join of one component. The client shares and restores the membership, so a handle tries again only after a refusal. */
export class RoomHandle {
  /** Undefined while the component is not mounted. Call sync after a change. */
  options: RoomOptions | undefined;

  #state: RoomState | undefined;
  #running: AbortController | undefined;
  #room: Room | undefined;
  #initial: { meta: string; cancel: AbortController } | undefined; // meta is JSON
  #sent = new Map<string, string | undefined>(); // the component's meta; a key is undefined if it must be written again

  constructor(readonly store: Store, readonly name: string, readonly observe: boolean, readonly people: boolean) {}

  /** Until its own join resolves, a component shows what another one sees. */
  get state(): RoomState {
    const peer = this.#state ? undefined : this.#peers().find((peer) => peer.#room && peer.#state && peer.people === this.people);
    if (peer) this.#state = { ...peer.state, send: this.#send, flag: this.#flag };
    return this.#state ?? outside;
  }

  /** Enters with another client, if any. The last one stays for its grace period, so that nobody sees a leave. */
  setClient(client: Client | undefined): void {
    this.#running?.abort();
    this.#room = this.#state = undefined;
    const { signal } = (this.#running = new AbortController());
    // The connection reports why a client has ended.
    if (client) void retry(signal, () => this.#stay(client, signal), (error) => client.state === 'disconnected' || this.#set({ ...outside, error }));
  }

  /** Returns what the next client should enter as it connects. A leave or another meta cancels that. */
  initial(): InitialRoom | undefined {
    if (this.observe || !this.options) return undefined;
    const meta = metaOf(this.#peers());
    const { cancel } = (this.#initial = { meta: JSON.stringify([...meta]), cancel: new AbortController() });
    return { name: this.name, meta: Object.fromEntries(meta), people: this.people, signal: cancel.signal };
  }

  leave(): void {
    this.#initial?.cancel.abort();
    // Another join may keep the membership. If this one is still pending, a peer has to remove its keys.
    const writer = this.#room ? this : (this.#peers()[0] ?? this);
    for (const key of this.#sent.keys()) writer.#sent.set(key, undefined);
    writer.sync();
    this.#room?.leave().catch(() => undefined); // it fails only if the client has closed
    this.setClient(undefined);
  }

  /** Applies the options. */
  sync(): void {
    const [room, own, all] = [this.#room, metaOf([this]), metaOf(this.#peers())];
    for (const peer of this.#peers()) if (!room && peer.#initial && peer.#initial.meta !== JSON.stringify([...all])) peer.#initial.cancel.abort();
    if (!room || this.observe) return;
    // Without a listener, messages and the event wait.
    room[this.options?.onMessage ? 'on' : 'off']('message', this.#onMessage);
    room[this.options?.onMissed ? 'on' : 'off']('missed', this.#onMissed);

    const changed = [...own.keys(), ...this.#sent.keys()].filter((key) => !own.has(key) || own.get(key) !== this.#sent.get(key));
    if (changed.length === 0 || (!this.options && this.store.rooms.has(this))) return; // leave follows
    this.#sent = own;
    room.update(Object.fromEntries(changed.map((key) => [key, all.get(key) ?? null]))).then(
      () => room === this.#room && this.state.error && this.#set({ error: undefined }),
      (error: Error) => {
        if (room !== this.#room) return;
        for (const key of changed) this.#sent.set(key, undefined);
        this.#set({ error });
      },
    );
  }

  async #stay(client: Client, signal: AbortSignal): Promise<void> {
    // One ticket serves all components. If the refresh fails, the join reports the refusal again.
    if (this.#peers().find((peer) => codeOf(peer.#state?.error) === 'forbidden') === this) await client.refreshTicket().catch(() => undefined);
    const meta = (this.#sent = metaOf(this.state.ready ? [] : [this]));
    const options = { people: this.people, signal };
    const room = await (this.observe ? client.observe(this.name, options) : client.join(this.name, meta.size > 0 ? Object.fromEntries(meta) : undefined, options));
    if (signal.aborted) return room.leave();
    await until(signal, (done) => {
      const view = () => ({ people: room.people, count: room.count });
      this.#room = room;
      this.sync();
      this.#set({ ...view(), ready: true, error: undefined, send: this.#send, flag: this.#flag });
      return [room.on('change', () => signal.aborted || this.#set(view())), room.on('closed', done)];
    }).finally(() => {
      if (room === this.#room) this.#room = undefined;
    });
  }

  /** Returns the handles of all components that use this room. */
  #peers(): RoomHandle[] {
    return [...this.store.rooms].filter(({ name, observe }) => name === this.name && observe === this.observe);
  }

  #onMessage = (message: Message) => !dispatched.has(message) && dispatched.add(message) && Promise.all(this.#peers().map(({ options }) => options?.onMessage?.(message)));
  #onMissed = (missed: Missed) => this.options?.onMissed?.(missed);
  #send: Room['send'] = (body, options) => ([this, ...this.#peers()].map((peer) => peer.#room).find(Boolean) ?? outside).send(body, options);
  #flag: Room['flag'] = (name, ms) => {
    if (this.observe) return;
    if (!this.#room) setTimeout(() => this.#room?.flag(name, ms)); // a further join needs no request, so it has resolved by then
    for (const peer of ms === 0 ? this.#peers() : [this]) peer.#room?.flag(name, ms);
  };

  #set(changes: Partial<RoomState>): void {
    const isNew = changes.error && this.#peers().every((peer) => codeOf(changes.error) !== codeOf(peer.#state?.error));
    this.#state = { ...this.state, ...changes };
    this.store.onRoomChange(isNew ? changes.error : undefined);
  }
}

function metaOf(handles: RoomHandle[]): Map<string, string> {
  return new Map(handles.flatMap(({ options }) => Object.entries(options?.meta ?? {}).filter((entry): entry is [string, string] => entry[1] != null)));
}
