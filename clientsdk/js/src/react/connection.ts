import { type Client, connect, type ConnectOptions, type State, type Status } from '@rollcall/client';
import { codeOf, retry, until } from './retry.js';
import type { RoomHandle, RoomOptions } from './room.js';

export interface ConnectionProps extends Omit<ConnectOptions, 'onRetry' | 'rooms' | 'signal' | 'timeout'> {
  url: Parameters<typeof connect>[0];
  /** Identifies the login: another value connects again, and null is logged out. It is not sent. */
  user?: string | number | null;
  /** Gets each new error; they go to the console by default. */
  onError?: (error: Error) => void;
}

export interface ConnectionState {
  state: State;
  /** Why the client is not connected, if that is known. */
  error: Error | undefined;
  owner: string | undefined;
  /** Undefined until the first connection, during a ban, and after a logout. */
  client: Client | undefined;
}

const defaultIdleAfter = 5 * 60_000;
const frame = 16; // ms in which the changes of rooms render together
const maxInitialRooms = 99; // of a client's 100 watches, the status needs one
const connecting: ConnectionState = { state: 'connecting', error: undefined, owner: undefined, client: undefined };

/** The store behind a provider. It keeps a client and its rooms for one login. */
export class Connection {
  /** The provider's latest props. */
  props: ConnectionProps;
  /** What a server renders. */
  readonly initial: ConnectionState;
  state: ConnectionState;
  status: Status | undefined;
  readonly rooms = new Set<RoomHandle>();

  #listeners = new Set<() => void>();
  #running: AbortController | undefined;
  #render: ReturnType<typeof setTimeout> | undefined;
  #choice: Status | undefined; // until the cluster has it

  constructor(props: ConnectionProps) {
    this.props = props;
    this.state = this.initial = props.user === null ? { ...connecting, state: 'disconnected' } : connecting;
  }

  subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  start(): void {
    this.#running?.abort();
    if (this.props.user === null) return;
    const { signal } = (this.#running = new AbortController());
    void retry(signal, () => this.#stay(signal), (error) => this.#fail(error));
  }

  stop(error?: Error): void {
    this.#running?.abort();
    this.#running = undefined;
    this.#set(error ? { ...connecting, state: 'disconnected', error } : this.initial);
  }

  setStatus = (status: Status): void => {
    const { client } = this.state;
    if (status === this.#choice) return;
    this.#choice = status;
    if (client) {
      const settle = (error?: Error) => {
        if (error && client.state === 'disconnected') return; // the next client brings the choice
        if (this.#choice === status) this.#choice = undefined;
        this.#notify(error);
      };
      return void client.setStatus(status).then(() => settle(), settle);
    }
    this.status = status;
    this.#notify();
    if (this.#running) this.start(); // with the choice, so that an invisible person never shows as online
  };

  /** Joins a room or changes the options, and returns a function that leaves. */
  enter(room: RoomHandle, options: RoomOptions): () => void {
    if (!this.rooms.delete(room)) room.setClient(this.state.client);
    this.rooms.add(room);
    room.options = options;
    queueMicrotask(() => room.sync());
    return () => {
      room.options = undefined;
      queueMicrotask(() => room.sync());
      // A component that replaces this one joins first, and nobody sees a leave.
      setTimeout(() => !room.options && this.rooms.delete(room) && room.leave());
    };
  }

  onRoomChange(newError?: Error): void {
    if (newError) this.#notify(newError);
    else this.#render ??= setTimeout(() => this.#notify(), frame);
  }

  async #stay(signal: AbortSignal): Promise<void> {
    const { url, idleAfter = defaultIdleAfter, ...options } = this.props;
    const getTicket = options.getTicket && (() => (this.props.getTicket ? this.props.getTicket() : null));
    const onRetry = (error: Error) => signal.aborted || this.#set({ error });
    const initial = [...this.rooms].flatMap((room) => room.initial() ?? []);
    const names = [...new Set(initial.map(({ name }) => name))].slice(0, maxInitialRooms);
    const rooms = initial.filter(({ name }) => names.includes(name));
    const client = await connect(url, { ...options, rooms, getTicket, onRetry, idleAfter, status: this.#choice, timeout: Infinity, signal });
    await until(signal, (done) => {
      this.#choice = undefined;
      this.#set({ state: client.state, error: undefined, owner: client.owner, client });
      const showStatus = (status: Status) => {
        this.status = status;
        this.#notify();
      };
      return [
        client.on('state', (state) => this.#set({ state, error: undefined })),
        client.on('error', (error) => {
          if (client.state === 'disconnected') done(error);
          else if (client.state === 'connected') this.#notify(error);
          else this.#set({ error });
        }),
        ...(client.owner ? [client.watchStatus(showStatus)] : []),
      ];
    }).finally(() => void client.close());
  }

  #fail(error: Error): void {
    if (codeOf(error) === 'logged_out') this.stop(error);
    else this.#set({ ...connecting, error });
  }

  #set(changes: Partial<ConnectionState>): void {
    const before = this.state;
    const { client, error } = (this.state = { ...before, ...changes });
    if (client !== before.client) {
      if (!client) this.status = undefined;
      for (const room of this.rooms) room.setClient(client);
    }
    this.#notify(this.#running && codeOf(error) !== codeOf(before.error) ? error : undefined);
  }

  #notify(newError?: Error): void {
    clearTimeout(this.#render);
    this.#render = undefined;
    for (const listener of this.#listeners) listener();
    // Later, so that an exception cannot end the retries.
    if (newError) queueMicrotask(() => (this.props.onError ? this.props.onError(newError) : console.error('rollcall:', newError)));
  }
}
