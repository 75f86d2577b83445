// Chromium, and a tab with the dashboard that records what a page must never do.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { chromium } from 'playwright-core';
import { eventually, PATIENCE_MS } from './nodes.js';

/** @typedef {import('playwright-core').BrowserContextOptions} TabOptions */
/** @typedef {{requests: number, frames: number, changes: number}} Work */

export const DESKTOP = { width: 1440, height: 900 };

const axeSource = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** @type {Set<string>} Views such as "jobs", by the first part of their route. */
const checkedInDark = new Set();

/** @param {string[]} preferred programs to take instead of the full browser, if they are in PATH */
export function findChromium(...preferred) {
  const candidates = [...preferred, 'chromium', 'chromium-browser', 'google-chrome'].flatMap((name) =>
    (process.env.PATH ?? '').split(delimiter).map((directory) => join(directory, name)),
  );
  const executablePath = process.env.CHROMIUM ?? candidates.find(existsSync);
  if (!executablePath) throw new Error('chromium is not in PATH: install it, or set CHROMIUM to its path');
  return executablePath;
}

/**
 * Launches the browser of a test. The headless shell has the same engine, and draws no window around each tab.
 * The optimizing compilers of V8 cost more than they save in a page that lives for seconds.
 * @param {{asShipped?: boolean}} [options] asShipped launches the browser that users have, for pictures and measurements
 */
export function launchChromium({ asShipped = false } = {}) {
  const args = ['--disable-gpu', '--disable-quic', '--disable-lcd-text', '--font-render-hinting=none'];
  if (asShipped) return chromium.launch({ executablePath: findChromium(), args });
  return chromium.launch({ executablePath: findChromium('chromium-headless-shell'), args: [...args, '--js-flags=--max-opt=1'] });
}

/** Runs in the page before its own scripts. It counts their work, and reports violations of the CSP. */
function instrumentPage() {
  const work = { requests: 0, frames: 0, changes: 0 };
  Object.assign(window, { work });
  const { fetch, requestAnimationFrame } = window;
  window.fetch = (...args) => {
    work.requests++;
    return fetch(...args);
  };
  window.requestAnimationFrame = (callback) => {
    work.frames++;
    return requestAnimationFrame(callback);
  };
  const everything = { subtree: true, childList: true, attributes: true, characterData: true };
  new MutationObserver(() => work.changes++).observe(document, everything);
  document.addEventListener('securitypolicyviolation', (event) => {
    console.error(`CSP: ${event.violatedDirective} blocked ${event.blockedURI}`);
  });
}

export class Tab {
  /** @type {string[]} Console errors, exceptions, CSP violations, and requests to other hosts. */
  faults = [];
  /** @type {RegExp | undefined} Chromium logs each failed request. These are the failures that a test causes. */
  expectedFailures;
  /** @type {string[]} Origins besides its own to which the page may send requests. */
  otherOrigins = [];
  /** @type {string[]} */
  requestedUrls = [];

  /**
   * Makes an empty tab that shares nothing with others.
   * @param {Pick<import('playwright-core').Browser, 'newPage'>} browser
   * @param {{url: string}} node
   * @param {TabOptions} [options]
   */
  static async create(browser, node, options) {
    // The zone is far from UTC, so that a mix-up shows. A secured node has a CA of its own.
    const page = await browser.newPage({ viewport: DESKTOP, timezoneId: 'Asia/Kolkata', ignoreHTTPSErrors: true, ...options });
    page.setDefaultTimeout(PATIENCE_MS);
    await page.addInitScript(instrumentPage);
    // FROM_DISK=1 tries a change of scripts or styles without a new build of the program.
    if (process.env.FROM_DISK) {
      await page.route('**/dashboard/**', (route) => {
        const file = new URL(route.request().url().replace(/^.*\/dashboard\//, '../static/'), import.meta.url);
        return route.fulfill({ path: fileURLToPath(file) });
      });
    }
    return new Tab(page, node.url);
  }

  /**
   * @param {import('playwright-core').Page} page
   * @param {string} origin
   */
  constructor(page, origin) {
    this.page = page;
    this.origin = origin;
    page.on('pageerror', (error) => this.faults.push(error.stack ?? error.message));
    page.on('console', (message) => {
      const line = `${message.text()} at ${message.location().url}`;
      const expected = line.startsWith('Failed to load resource') && this.expectedFailures?.test(line);
      if (message.type() === 'error' && !expected) this.faults.push(line);
    });
    page.on('request', (request) => {
      const url = new URL(request.url());
      this.requestedUrls.push(url.href);
      if (url.origin !== origin && !this.otherOrigins.includes(url.origin)) this.faults.push(`request to another host: ${url}`);
    });
  }

  /**
   * Goes to a route and waits for its headline. Only the first visit loads the page.
   * @param {string} route such as "#/mail"
   * @param {RegExp} headline
   */
  async visit(route, headline) {
    await this.page.goto(`${this.origin}/${route}`);
    await this.expectText('h1', headline);
  }

  /**
   * Waits until the elements show a text, and returns all that they show.
   * @param {string} selector plain CSS, because polling a locator takes several round trips each time
   * @param {RegExp | string} wanted
   */
  expectText(selector, wanted) {
    return eventually(async () => {
      const texts = await this.page.evaluate((css) => [...document.querySelectorAll(css)].map((found) => /** @type {HTMLElement} */ (found).innerText), selector);
      const shown = texts.join(' ').replace(/\s+/g, ' ').trim();
      const found = typeof wanted === 'string' ? shown.includes(wanted) : wanted.test(shown);
      assert.ok(found, `${selector} shows "${shown}", want ${wanted}; faults of the page: [${this.faults}]`);
      return shown;
    });
  }

  /**
   * Finds the line of an id in the overview.
   * @param {string} id
   * @param {string} [state]
   */
  row(id, state) {
    return this.page.locator(`.row[data-id="${id}"]${state ? `[data-state="${state}"]` : ''}`);
  }

  /** @param {string | RegExp} name */
  button(name) {
    return this.page.getByRole('button', { name, exact: true });
  }

  /**
   * Tells the page that its tab is hidden or visible. Playwright keeps every tab visible, so Chromium
   * throttles nothing, and the page has to stop its work by itself.
   * @param {boolean} hidden
   */
  setHidden(hidden) {
    return this.page.evaluate(async (value) => {
      Object.defineProperties(document, {
        hidden: { value, configurable: true },
        visibilityState: { value: value ? 'hidden' : 'visible', configurable: true },
      });
      document.dispatchEvent(new Event('visibilitychange', { bubbles: true }));
      await new Promise((resolve) => requestAnimationFrame(resolve)); // a frame that was already asked for
    }, hidden);
  }

  /**
   * Waits until the tab has a title.
   * @param {string} wanted
   */
  expectTitle(wanted) {
    return eventually(async () => assert.equal(await this.page.title(), wanted));
  }

  /** @returns {Promise<Work>} */
  countWork() {
    return this.page.evaluate('window.work');
  }

  /**
   * Checks what the tab shows: axe-core in light and dark, and the width on the narrowest phone.
   * Without FULL, a process checks the dark colours of each view once.
   */
  async expectAccessible() {
    if (!(await this.page.evaluate('"axe" in window'))) await this.page.evaluate(axeSource);
    await this.page.emulateMedia({ reducedMotion: 'reduce' });
    await this.#expectNoViolations('light');

    const view = new URL(this.page.url()).hash.split(/[/?]/)[1] ?? '';
    if (process.env.FULL || !checkedInDark.has(view)) {
      checkedInDark.add(view);
      await this.page.emulateMedia({ colorScheme: 'dark' });
      await this.#expectNoViolations('dark', ['cat.color']); // only the colours differ
      await this.page.emulateMedia({ colorScheme: 'light' });
    }

    await this.page.setViewportSize({ width: 320, height: 640 });
    await eventually(async () => {
      const width = await this.page.evaluate(() => document.documentElement.scrollWidth);
      assert.ok(width <= 320, `${this.page.url()} is ${width} px wide on a screen of 320 px`);
    });
    await this.page.setViewportSize(DESKTOP);
  }

  /**
   * @param {string} scheme
   * @param {string[]} [runOnly] the tags of the rules to run, instead of all
   */
  #expectNoViolations(scheme, runOnly) {
    const options = JSON.stringify({ runOnly, preload: false, resultTypes: ['violations'] });
    // The page is live, and axe-core misjudges an element that changes under it. A real violation stays.
    return eventually(async () => {
      /** @type {import('axe-core').Result[]} */
      const violations = await this.page.evaluate(`axe.run(${options}).then((result) => result.violations)`);
      const serious = violations
        .filter(({ impact }) => impact === 'serious' || impact === 'critical')
        .map(({ id, nodes }) => `${id} at ${nodes[0].target}: ${nodes[0].failureSummary}`);
      assert.equal(serious.length, 0, `${this.page.url()} in ${scheme}:\n${serious.join('\n')}`);
    });
  }

  /** Closes the tab, and fails if the page had a fault. */
  async close() {
    const faults = [...new Set(this.faults)];
    await this.page.close();
    assert.deepEqual(faults, []);
  }
}
