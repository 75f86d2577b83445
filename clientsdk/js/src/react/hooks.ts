import type { Presence, Profile, Status } from '@rollcall/client';
import { useContext, useEffect, useInsertionEffect, useMemo, useState, useSyncExternalStore } from 'react';
import type { Connection, ConnectionState } from './connection.js';
import { ConnectionContext } from './provider.js';
import { retry, until } from './retry.js';
import { outside, RoomHandle, type RoomOptions, type RoomState } from './room.js';

export type Friend = Required<Presence>;

function useStore(): Connection {
  const connection = useContext(ConnectionContext);
  if (!connection) throw new Error("rollcall's hooks need a <RollcallProvider> above their component");
  return connection;
}

/** Returns the state of the provider's connection, and its client. */
export function useConnection(): ConnectionState {
  const store = useStore();
  return useSyncExternalStore(store.subscribe, () => store.state, () => store.initial);
}

/** Returns the person's status over all devices, which is undefined until it is known, and a function that chooses it. */
export function useStatus(): [Status | undefined, (status: Status) => void] {
  const store = useStore();
  return [useSyncExternalStore(store.subscribe, () => store.status, () => undefined), store.setStatus];
}

/** Stays in a room while the component is mounted. Without a name it enters none. */
export function useRoom<P = Profile>(name: string | null | undefined, { meta, observe = false, people = true, onMessage, onMissed }: RoomOptions = {}): RoomState<P> {
  const store = useStore();
  const handle = useMemo(() => new RoomHandle(store, name ?? '', observe, people), [store, name, observe, people]);
  useInsertionEffect(() => {
    if (handle.options) Object.assign(handle.options, onMessage && { onMessage }, onMissed && { onMissed });
  });
  useEffect(() => (name ? store.enter(handle, { meta, onMessage, onMissed }) : undefined), [handle, JSON.stringify(meta), !onMessage, !onMissed]);
  const room = useSyncExternalStore(store.subscribe, () => handle.state, () => outside);
  const { error } = useConnection();
  return useMemo(() => (error ? { ...room, error } : room), [room, error]) as RoomState<P>;
}

/** Returns the presence of each owner, in the given order. An owner is missing until its presence is known. */
export function useFriends(owners: readonly string[]): readonly Friend[] {
  const store = useStore();
  const { client, state } = useConnection();
  const key = JSON.stringify([...owners].sort());
  const [known, setKnown] = useState({ client, friends: new Map<string, Friend>() });
  useEffect(() => {
    if (!client || client.state === 'disconnected') return;
    // Those who stay in the list keep their presence until the new watch has begun.
    const wanted = new Set(owners);
    const friends = new Map(known.client === client ? [...known.friends].filter(([owner]) => wanted.has(owner)) : []);
    setKnown({ client, friends });

    // The client may have no watch left, until another component unmounts.
    const mounted = new AbortController();
    const show = (friend: Presence) => setKnown({ client, friends: friends.set(friend.owner, friend as Friend) });
    let failures = 0;
    const report = (error: Error) => failures++ === 0 && client.state !== 'disconnected' && store.onRoomChange(error);
    void retry(mounted.signal, () => until(mounted.signal, () => [client.follow(wanted, show, { status: true })]), report);
    return () => mounted.abort();
  }, [client, key, state === 'disconnected']);
  return useMemo(() => (known.client === client ? owners.flatMap((owner) => known.friends.get(owner) ?? []) : []), [client, known, JSON.stringify(owners)]);
}
