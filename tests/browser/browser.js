// Drives the Chromium on PATH, as a user would.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

import { chromium } from 'playwright-core';

import { password } from './cluster.js';

/** @import { Browser, BrowserContextOptions, Locator, Page } from 'playwright-core' */

export function launch() {
  const folders = (process.env.PATH ?? '').split(delimiter);
  const executablePath = ['chromium', 'chromium-browser', 'google-chrome'].flatMap((name) => folders.map((folder) => join(folder, name))).find(existsSync);
  assert.ok(executablePath, 'there is no Chromium on PATH; on Debian, run: apt-get install chromium');
  return chromium.launch({
    executablePath,
    // The sandbox cannot start as root.
    chromiumSandbox: process.getuid?.() !== 0,
    // No name resolves, so nothing that a page or the browser tries can leave this machine.
    args: ['--host-resolver-rules=MAP rebound.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1', '--no-proxy-server'],
  });
}

/** A Tab is one user's window. It collects what must never happen in it. */
export class Tab {
  /** @type {string[]} */
  #faults = [];

  /**
   * @param {Browser} browser
   * @param {string} origin may end in a path
   * @param {BrowserContextOptions} options
   */
  static async open(browser, origin, options = {}) {
    const context = await browser.newContext({ ignoreHTTPSErrors: true, baseURL: `${origin}/`, viewport: { width: 1280, height: 800 }, ...options });
    context.setDefaultTimeout(30_000);
    return new Tab(await context.newPage(), origin);
  }

  /**
   * @param {Page} page
   * @param {string} origin
   */
  constructor(page, origin) {
    this.page = page;
    this.site = origin;
    page.on('pageerror', (error) => this.#faults.push(`uncaught: ${error.stack}`));
    page.on('dialog', (dialog) => this.#faults.push(`a script opened ${dialog.type()}`));
    page.on('console', (message) => /Content.Security.Policy|Trusted ?(Type|HTML)/i.test(message.text()) && this.#faults.push(message.text()));
    page.on('request', (request) => !request.url().includes(new URL(origin).hostname) && this.#faults.push(`request to ${request.url()}`));
  }

  /**
   * @param {string} view of the console
   * @param {Record<string, string>} query
   */
  async visit(view, query = {}) {
    await this.page.goto(`console/${view}?${new URLSearchParams(query)}`);
  }

  /** @param {string} user */
  async logIn(user, secret = password) {
    await this.fill({ User: user, Password: secret });
    await this.press('Log in');
    if (secret === password) await this.button('Log out').waitFor();
  }

  /** The open dialog, or else the page. */
  get #front() {
    return this.page.locator('dialog[open], body:not(:has(dialog[open]))');
  }

  /** @param {string} name */
  button(name) {
    return this.#front.getByRole('button', { name, exact: true });
  }

  /** @param {string} name */
  press(name) {
    return this.button(name).first().click();
  }

  /** @param {string | RegExp} name */
  follow(name) {
    return this.page.getByRole('link', { name, exact: true }).first().click();
  }

  /** @param {Record<string, string>} values by the labels of their fields */
  async fill(values) {
    for (const [label, value] of Object.entries(values)) {
      const control = this.#front.getByLabel(label, { exact: true }).and(this.page.locator('input, select, textarea'));
      if (await control.evaluate((element) => element.tagName === 'SELECT')) await control.selectOption(value);
      else await control.fill(value);
    }
  }

  /**
   * Types a name into a dialog, after checking that nothing else enables its button.
   * @param {string} name
   * @param {string} action
   */
  async confirm(name, action) {
    await this.fill({ [`Type ${name} to confirm`]: `${name}x` });
    assert.ok(await this.button(action).isDisabled(), `${action} works without the name`);
    await this.fill({ [`Type ${name} to confirm`]: name });
    await this.press(action);
  }

  /**
   * Waits until the page shows all these texts.
   * @param {...(string | RegExp)} texts
   */
  async sees(...texts) {
    for (const text of texts) await this.waitFor(this.page.getByText(text).filter({ visible: true }));
  }

  /** @param {Locator} locator */
  async waitFor(locator) {
    await locator.first().waitFor().catch(async (/** @type {unknown} */ cause) => {
      throw new Error(`no ${locator} at ${this.page.url().slice(0, 200)} in:\n${(await this.text()).slice(0, 2000)}\n${this.#faults.join('\n')}`, { cause });
    });
  }

  text() {
    return this.page.locator('body').innerText();
  }

  /** @param {string | RegExp} hasText */
  row(hasText) {
    return this.page.locator('tbody tr, details.record').filter({ hasText }).first();
  }

  /** @param {string | RegExp} text */
  expand(text) {
    return this.row(text).locator('summary').click();
  }

  async isTooWide() {
    return this.page.evaluate(() => document.documentElement.scrollWidth > document.documentElement.clientWidth);
  }

  async close() {
    await this.page.context().close();
    assert.deepEqual(this.#faults, []);
  }
}
