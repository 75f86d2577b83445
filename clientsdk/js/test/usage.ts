// Compiled against the installed package, to check its types. It does not run.
import { connect, GiveUp, type Lock, type Person, RollcallError } from '@rollcall/client';
import { connectFromEnv, signTicket } from '@rollcall/client/node';

declare const url: string, friendIds: string[], input: HTMLInputElement;
declare function getTicket(): Promise<string>;
declare function draw(people: readonly Person[]): void;
declare function dot(owner: string, online: boolean, lastSeen?: Date): void;

const me = await connect(url, { getTicket });
const room = await me.join('lobby', { name: 'Ann' });
room.on('change', () => draw(room.people));
input.oninput = () => room.flag('typing', 3000);
me.follow(friendIds, (f) => dot(f.owner, f.online, f.lastSeen));

me.on('message', (message) => message.sentAt.getTime());
me.on('message', () => Promise.reject(new GiveUp('unknown command', { cause: 7 })));
me.on('error', (error) => error instanceof RollcallError && error.problem?.field);
me.watch({ service: 'web' }, (event) => (event.type === 'snapshot' ? event.leases : event.lease));
// @ts-expect-error: no such event
room.on('changed', () => undefined);
// @ts-expect-error: values are strings
await room.update({ age: 7 });
// @ts-expect-error: internal
room.close(undefined);

const fenced: number = await me.lead('scheduler', async ({ signal, epoch }) => (await fetch(url, { signal }), epoch), { wait: 0, health: () => true });
await me.lead('scheduler', (parent) => me.register({ service: 'scheduler', parent }), { minHold: 1000 });
// @ts-expect-error: read-only
await me.lead('scheduler', (lock) => (lock.held = fenced > 0));
const fake: Lock = { id: 'a', epoch: 1, signal: AbortSignal.abort(), held: false };
await me.lead(fake.id, ({ name }) => name.trim());

const copies = { ...room, ...(await me.register({})), ...me.view('web'), person: { ...room.people[0] } };
dot(copies.id + copies.person.status, copies.stale, new Date(copies.epoch + copies.count));
// @ts-expect-error: read-only
room.count = 0;

const backend = await connectFromEnv({ ns: 'chat' });
backend.start({ service: 'web', address: (await backend.view('api').ready()).addresses[0] });
(await backend.request<{ count: number }>('GET', '/v1/alive', { query: { tag: ['a', 'b'] } })).body.count.toFixed();
signTicket('PEM', { owner: 'ann', send: 'follow' }).trim();
// @ts-expect-error: a handler is no server
await backend.serve({ service: 'web', port: 8080 }, () => 'ok', { drainDelay: 0 });
