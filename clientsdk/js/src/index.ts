export { connect } from './client.js';
export { Failure, GiveUp, RollcallError } from './errors.js';

export type { Client, ClientEvents, Count, ListFilter, Registration, WatchFilter } from './client.js';
export type { LeaseUpdate } from './desired.js';
export type { FollowOptions, Presence } from './follow.js';
export type { LeadOptions, Lock, NamedLock } from './holder.js';
export type { Message } from './inbox.js';
export type { Lease } from './lease.js';
export type { ConnectOptions } from './options.js';
export type { LeaseEvents, LeaveOptions, State } from './record.js';
export type { InitialRoom, JoinOptions, Missed, Room, RoomEvents } from './room.js';
export type { Person } from './roster.js';
export type { Recipient, SendOptions, Sent } from './send.js';
export type { View, ViewEvents } from './view.js';
export type { Ban, EndRecord, LeaseEvent, LeaseInfo, Meta, MetaPatch, Problem, Profile, Snapshot, Status } from './wire.js';
