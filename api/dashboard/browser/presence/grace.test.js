import { launchChromium } from '../tab.js';
import { timingTest } from '../timing.js';
import { Chat, GRACE_MS, recordView } from './chat.js';

timingTest('a closed tab is gone within its grace period and a second', async (t) => {
  const [browser, chat] = [await launchChromium(), new Chat()];
  t.after(() => Promise.all([browser.close(), chat.stop()]));
  await chat.start();
  const bob = await chat.signIn(browser, 'Bob');

  return async () => {
    const ann = await chat.signIn(browser, 'Ann');
    await bob.expectText('#friends', 'Ann online');
    await bob.expectText('#people', /Ann.*Bob/);
    const changes = await recordView(bob);
    await ann.close();
    const closedAt = Date.now();

    await bob.expectText('#friends', 'Ann last seen');
    await bob.expectText('#people', /^B Bob \w+$/);
    const took = ((await changes()).at(-1)?.at ?? Infinity) - closedAt;
    if (took > GRACE_MS + 1000) return `gone after ${took} ms`;
    t.diagnostic(`gone after ${took} ms`);
  };
});
