import assert from 'node:assert/strict';
import { test } from 'node:test';
import { numberIds, register } from './clients.js';
import { openTab } from './fixture.js';
import { startCluster, startDev } from './nodes.js';

const UGLY_ID = `z:${'W'.repeat(100)}@db.example`;

test('the failed and late jobs come first, and the list is filtered by state and service', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  await tab.visit('#/', /./);
  assert.ok(!tab.requestedUrls.some((url) => url.endsWith('/jobs.js')));
  await page.getByRole('link', { name: 'Jobs', exact: true }).click();
  await tab.expectText('main', /^No jobs .* rollcall ping /);

  /** @type {(id: string, query: string) => Promise<unknown>} */
  const run = (id, query) => node.request('POST', `/v1/jobs/${id}/runs?service=cron&${query}`, { duration_ms: 90_000 });
  await run('tardy', 'ttl=1s');
  await run(UGLY_ID, 'ttl=25h&exit=3');
  await Promise.all(numberIds('fine', 50).map((id) => run(id, 'schedule=0+3+*+*+1-5&tz=Europe/Berlin')));
  await node.request('POST', '/v1/expectations', { expectations: [{ subject: { kind: 'job', name: 'new' }, schedule: '@daily', grace_ms: 600_000 }] });
  await tab.expectText('h1', /^2 of 53 jobs need attention: 1 failed, 1 late$/);
  await tab.expectText('.things tbody', /^(z:\S+ failed .* exit code 3 |tardy late .* missed a run ){2}fine-1 ok 0 3 \* \* 1-5 Europe\/Berlin .* ago 1 min 30 s \d/);
  await tab.expectAccessible();
  await page.getByRole('link', { name: 'Next' }).click();
  await tab.expectText('.things tbody', /^fine-8 ok .* fine-9 ok .* new waiting @daily UTC none known/);
  await tab.visit('#/', /./);
  await tab.visit('#/jobs?page=2', /^2 of 53 jobs/);
  await tab.expectText('.things tbody', /^fine-8 ok /);
  await page.waitForURL(/#\/jobs\?cursor=[^&]+$/);

  await page.getByRole('link', { name: '1 late' }).click();
  await tab.expectText('.things tbody th', /^tardy$/);
  await node.request('POST', '/v1/jobs/vacuum/runs?service=db&ttl=25h');
  await tab.visit('#/jobs?service=db', /^Jobs of db$/);
  await tab.expectText('.things tbody th', /^vacuum$/);

  await tab.visit('#/incidents', /^2 open/);
  await tab.expectText('.failures', /tardy is late: it missed the run that was due at /);
  await tab.visit('#/incidents?show=expectations', /^1 expectation$/);
  await tab.expectText('.declarations', 'Job new must run on the schedule @daily UTC May be 10 min late.');
});

test('a job shows its tags and the retry that it awaits, and an incident says that its id is taken', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await node.request('POST', '/v1/jobs/import/runs?ttl=25h&grace=1h&tag=night&tag=db&await_retry=true&exit=3', { duration_ms: 1000 });
  await tab.visit('#/jobs/import', /^import is (ok|waiting)$/);
  await tab.expectText('.lead', 'awaits a retry');
  await tab.expectText('.facts', /A failed run is reported unless a retry starts by .*\d and succeeds\. Tags night db/);
  await tab.expectAccessible();
  await node.request('POST', '/v1/jobs/import/runs', { duration_ms: 1000 });
  await tab.expectText('.lead', /^Job, ok since [^:]+:\d\d:[^:]+$/);

  await node.request('POST', '/v1/jobs/backup/runs?ttl=3s', { duration_ms: 1 });
  await register(node, 'backup');
  await tab.visit('#/incidents', /^1 open/);
  await tab.expectText('.incident-head', /^Job backup is late a registered lease has taken its id/);
  await tab.page.locator('.incident h2 a').click();
  await tab.expectText('.incident-page', /Job backup: a registered lease has taken its id/);
  await tab.page.getByRole('link', { name: 'backup', exact: true }).click();
  await tab.expectText('h1', /^backup is late$/);
});

test('the output of a job is shown as text, and an operator pauses, resumes and retires it', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  const { page } = tab;
  tab.expectedFailures = /status of 40[14]/;
  const markup = '<img src=x onerror=alert(1)>';
  await node.request('POST', `/v1/jobs/${UGLY_ID}/runs?ns=ops&ttl=25h&exit=3`, { host: markup, output: `${'x'.repeat(2000)}\n${markup}\n` });
  /** @param {string} role */
  const signIn = async (role) => {
    await page.getByLabel('Token', { exact: true }).fill((await node.request('POST', '/v1/tokens?ns=ops', { role })).token);
    await page.keyboard.press('Enter');
  };
  /** @type {(verb: string, headline: RegExp) => Promise<void>} */
  const act = async (verb, headline) => {
    await tab.button(`${verb}…`).click();
    await tab.button(verb).click();
    await tab.expectText('h1', headline);
  };
  await tab.visit(`#/lease/${UGLY_ID}?ns=ops`, /asks for a token/);
  await signIn('reader');
  await page.getByRole('link', { name: 'Schedule and runs' }).click();
  await tab.expectText('.runs', /^failed .* “exit code 3”/);
  assert.equal(await page.locator('main button:not(.snippet *)').count(), 0);

  await tab.button(/^As /).click();
  await signIn('operator');
  await page.getByRole('link', { name: 'Incidents' }).click();
  await page.locator('.incident h2 a').click();
  await tab.expectText('.failures pre', markup);
  await page.locator('.failures a').click();
  await tab.expectText('.runs pre', markup);
  assert.equal(await page.locator('main img').count(), 0);
  await tab.expectAccessible();

  await act('Pause', /is paused$/);
  await tab.expectText('.lead', /^Job, paused.*nobody waits for its runs/);
  await tab.visit('#/incidents?ns=ops&show=ended', /^1 ended/);
  await tab.expectText('.incident h2', /was paused$/);
  await page.goBack();
  await act('Resume', /has failed$/);
  await act('Retire', /^No jobs$/);
  await page.goBack();
  await tab.expectText('h1', /is not known$/);
});
