'use client';

export { useConnection, useFriends, useRoom, useStatus } from './hooks.js';
export { RollcallProvider } from './provider.js';

export type { ConnectionState } from './connection.js';
export type { Friend } from './hooks.js';
export type { RollcallProviderProps } from './provider.js';
export type { RoomOptions, RoomState } from './room.js';
