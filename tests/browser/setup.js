// Gives the tests of a file a cluster and a browser.

import { after } from 'node:test';

import { launch, Tab } from './browser.js';
import { Cluster } from './cluster.js';
import { startNginx } from './nginx.js';

/** @import { TestContext } from 'node:test' */
/** @import { BrowserContextOptions } from 'playwright-core' */

/** @param {{ secure?: boolean }} options */
export async function setUp(options) {
  const [cluster, browser] = await Promise.all([Cluster.start(options), launch()]);
  after(() => Promise.all([browser.close(), cluster.stop()]));

  /** @type {Map<string, ReturnType<typeof startNginx>>} */
  const proxies = new Map();
  after(() => Promise.all([...proxies.values()].map(async (proxy) => (await proxy).stop())));

  /**
   * Returns the URL at which users reach a server. With STELA_TEST_NGINX, that is the manual's proxy.
   * @param {string} origin
   */
  async function siteOf(origin) {
    if (!process.env.STELA_TEST_NGINX) return origin;
    const proxy = proxies.get(origin) ?? startNginx(origin, { authority: cluster.authority });
    proxies.set(origin, proxy);
    return (await proxy).url;
  }

  /**
   * Opens a tab that ends with the test. With a user, it logs in to the console. A site is an
   * origin that gets no proxy.
   * @param {TestContext} t
   * @param {{ user?: string, origin?: string, site?: string } & BrowserContextOptions} options
   */
  async function open(t, { user, origin = cluster.url(), site, ...context } = {}) {
    const tab = await Tab.open(browser, site ?? await siteOf(origin), context);
    t.after(() => tab.close());
    if (user) {
      await tab.page.goto('./');
      await tab.logIn(user);
    }
    return tab;
  }

  return { cluster, open, siteOf };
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
