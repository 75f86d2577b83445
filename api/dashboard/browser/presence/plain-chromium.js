// Chromium without Playwright, which keeps every tab visible and switches throttling off.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { scratch } from '../nodes.js';
import { findChromium } from '../tab.js';

/** One window, driven by the DevTools protocol over a pipe. Chromium exits when the pipe closes. */
export class PlainChromium {
  #process = spawn(
    findChromium(),
    [
      '--headless',
      '--no-sandbox',
      '--disable-gpu',
      '--disable-dev-shm-usage',
      '--ignore-certificate-errors', // a secured node has a CA of its own
      '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1', // no update checks
      '--enable-features=IntensiveWakeUpThrottling:grace_period_seconds/10', // else up to five minutes
      '--remote-debugging-pipe',
      `--user-data-dir=${mkdtempSync(join(scratch, 'chromium-'))}`,
      'about:blank',
    ],
    { stdio: ['ignore', 'ignore', 'ignore', 'pipe', 'pipe'] },
  );
  /** @type {Map<number, (response: any) => void>} */
  #pending = new Map();
  #lastId = 0;

  constructor() {
    let partial = '';
    const responses = /** @type {import('node:stream').Readable} */ (this.#process.stdio[4]);
    responses.setEncoding('utf8').on('data', (data) => {
      const messages = (partial + data).split('\0');
      partial = messages.pop() ?? '';
      for (const message of messages.map((text) => JSON.parse(text))) this.#pending.get(message.id)?.(message);
    });
  }

  /**
   * @param {string} method
   * @param {object} params
   * @param {string} [sessionId]
   */
  async #call(method, params, sessionId) {
    const id = ++this.#lastId;
    const requests = /** @type {import('node:stream').Writable} */ (this.#process.stdio[3]);
    requests.write(`${JSON.stringify({ id, method, params, sessionId })}\0`);
    const { result, error } = await new Promise((resolve) => this.#pending.set(id, resolve));
    if (error) throw new Error(`${method}: ${error.message}`);
    return result;
  }

  /**
   * Opens a tab in front of the others, and returns its id.
   * @param {string} url
   * @returns {Promise<string>}
   */
  async open(url) {
    const { targetId } = await this.#call('Target.createTarget', { url });
    await this.#call('Target.activateTarget', { targetId });
    return targetId;
  }

  /**
   * Evaluates an expression in a tab. No debugger stays attached.
   * @param {string} targetId
   * @param {string} expression
   */
  async evaluate(targetId, expression) {
    const { sessionId } = await this.#call('Target.attachToTarget', { targetId, flatten: true });
    const { result, exceptionDetails } = await this.#call('Runtime.evaluate', { expression, returnByValue: true }, sessionId);
    await this.#call('Target.detachFromTarget', { sessionId });
    if (exceptionDetails) throw new Error(result.description);
    return result.value;
  }

  async close() {
    if (this.#process.kill()) await once(this.#process, 'exit');
  }
}
