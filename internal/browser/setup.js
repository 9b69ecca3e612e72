// Gives the tests of a file a cluster and a browser.

import { after } from 'node:test';

import { launch, Tab } from './browser.js';
import { Cluster } from './cluster.js';

/** @import { TestContext } from 'node:test' */
/** @import { BrowserContextOptions } from 'playwright-core' */

/** @param {{ secure?: boolean }} options */
export async function setUp(options) {
  const [cluster, browser] = await Promise.all([Cluster.start(options), launch()]);
  after(() => Promise.all([browser.close(), cluster.stop()]));

  /**
   * Opens a tab that ends with the test. With a user, it logs in to the console.
   * @param {TestContext} t
   * @param {{ user?: string, origin?: string } & BrowserContextOptions} options
   */
  async function open(t, { user, origin = cluster.url(), ...context } = {}) {
    const tab = await Tab.open(browser, origin, context);
    t.after(() => tab.close());
    if (user) {
      await tab.page.goto('/');
      await tab.logIn(user);
    }
    return tab;
  }

  return { cluster, open };
}

/**
 * Returns a CloudEvent.
 * @param {string} id
 * @param {string} type
 * @param {Record<string, unknown>} more
 */
export function event(id, type, more = {}) {
  return { specversion: '1.0', id, type, source: '/test', data: { id }, ...more };
}
