// Compiled against the installed package, to check its types. It does not run.
import { RollcallProvider, useConnection, useFriends, useRoom, useStatus } from '@rollcall/client/react';
import { createElement } from 'react';

createElement(RollcallProvider, { url: ['a', 'b'], getTicket: () => null, user: 7 }, 'children');
useRoom('lobby', { meta: { page: '1', cell: undefined }, onMessage: ({ sentAt }) => sentAt.getTime() }).people.map(({ status }) => status.length);
useRoom<{ name: string }>(null).people.map(({ profile }) => profile?.name.length);
useRoom('lobby', { onMissed: ({ reason }) => reason === 'rejoined' });
useFriends(['ann']).map(({ status, lastSeen }) => [status.length, lastSeen?.getTime()]);
await useConnection().client?.send({ owner: 'ann' }, 'hello');
// @ts-expect-error: not a choice
useStatus()[1]('offline');
// @ts-expect-error: values are strings
useRoom('lobby', { meta: { page: 1 } });
// @ts-expect-error: the hooks never give up
createElement(RollcallProvider, { url: 'a', timeout: 1 });
