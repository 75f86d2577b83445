// The merge of a person's tabs, also with the client of the last release.

import { after, describe, test } from 'node:test';
import WebSocket from 'ws';
import { becomes, client, namespace } from './fixture.js';
import { application, Link } from './link.js';
import { startDev } from './nodes.js';
import * as released from './released.js';

const node = await startDev();

async function releasedClient(t, url, options) {
  const me = await released.connect(url, { WebSocket, ...options });
  t.after(() => me.close());
  return me;
}

const metaOfAnn = (room) => room.people.find(({ owner }) => owner === 'ann')?.meta;
const allShow = (rooms, meta) => becomes(() => rooms.map(metaOfAnn), rooms.map(() => meta));

describe('people', { concurrency: true }, () => {
  after(() => node.kill());

  for (const [name, connectSecond] of Object.entries({ new: client, released: releasedClient })) {
    for (const end of ['removes it', 'closes']) {
      test(`a value goes when the ${name} tab that wrote it ${end}, for new and released viewers`, async (t) => {
        const options = { ns: namespace(), owner: 'ann', grace: 0 };
        const viewers = await Promise.all([client, releasedClient].map((connect) => connect(t, node.url, { ns: options.ns })));
        const observe = () => Promise.all(viewers.map((viewer) => viewer.observe('doc')));
        const seen = await observe();
        const expect = async (meta) => allShow([...seen, second, ...(await observe())].filter(({ count }) => count), meta);
        const first = await (await client(t, node.url, options)).join('doc', { slide: '1' }, { people: false });
        const tab = await connectSecond(t, node.url, options);
        const second = await tab.join('doc', { slide: '5' });
        await becomes(() => seen.map(({ count }) => count), [1, 1]);
        await first.update({ slide: '1' });
        await expect({ slide: '1' });
        await second.update({ slide: '9' });
        await first.update({ scroll: '7' });
        await expect({ slide: '9', scroll: '7' });
        await (end === 'closes' ? tab.close() : second.update({ slide: null }));
        await expect({ slide: '1', scroll: '7' });
      });
    }
  }

  test('each key keeps its place in the order when its device returns over a slow link', async (t) => {
    const { ns, end } = await application(node);
    let delay = 0;
    const [laptop, phone] = [await client(t, node.url, { ns, owner: 'ann' }), await client(t, node.url, { ns, owner: 'ann', network: new Link(() => delay) })];
    const away = await phone.join('doc', { x: 'phone' });
    const room = await laptop.join('doc', { x: 'laptop', y: 'laptop', ['__proto__']: 'text' });
    await away.update({ y: 'phone' });
    phone.network.unplug();
    await end(phone);
    await allShow([room], { x: 'laptop', y: 'laptop', ['__proto__']: 'text' });
    [delay, phone.network.unplugged] = [500, false];
    await allShow([room, away], { x: 'laptop', y: 'phone', ['__proto__']: 'text' });
  });
});
