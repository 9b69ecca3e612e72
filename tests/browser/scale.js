// Measures how soon each page shows its first content in a large cluster, and how long a search of a
// whole topic takes. It is a benchmark, so it prints times and asserts none.

import { launch, Tab } from './browser.js';
import { Cluster } from './cluster.js';

const [topics, groups, records, perRequest] = [10_000, 1000, 10_000_000, 10_000];
const cluster = await Cluster.start({ secure: true });
const browser = await launch();

/**
 * @param {string} what
 * @param {number} count
 * @param {(i: number) => Promise<unknown>} step
 */
async function repeat(what, count, step, atOnce = 8) {
  let next = 0;
  const progress = setInterval(() => console.error(`${what}: ${next} of ${count}`), 5000);
  await Promise.all(Array.from({ length: atOnce }, async () => {
    while (next < count) await step(next++);
  })).finally(() => clearInterval(progress));
}

try {
  const admin = cluster.kafka('scale').admin();
  await repeat('requests for topics', topics / 500, (i) => admin.createTopics({
    waitForLeaders: false, timeout: 60_000, topics: Array.from({ length: 500 }, (_, j) => ({ topic: `topic-${500 * i + j}`, numPartitions: 1 })),
  }), 1);
  await admin.disconnect();
  await cluster.api('POST', '/topics', { name: 'large', partitions: 6 });
  await cluster.api('POST', '/topics', { name: 'ledger', configs: { 'eventstore.enable': true } });
  await cluster.api('POST', '/topics/ledger/records', Array.from({ length: perRequest }, (_, n) => ({ key: `order-${n}`, value: { n } })));
  await cluster.api('POST', '/topics/large/records', [{ key: 'the-oldest', value: 'found' }]);
  const million = Array.from({ length: 1_000_000 }, (_, n) => `user-${n}|{"n":${n},"page":"/products/${n % 977}","agent":"a browser on a telephone"}\n`).join('');
  await repeat('millions of records', records / 1_000_000, () => cluster.stela(['produce', 'large', '-k', '|'], million), 1);
  const partitions = [0, 1, 2, 3, 4, 5].map((partition) => ({ partition, to: 0 }));
  await repeat('groups', groups, (i) => cluster.api('PUT', `/groups/group-${i}/offsets`, { topic: 'large', partitions }));

  const tab = await Tab.open(browser, cluster.url());
  tab.page.setDefaultTimeout(120_000);
  await tab.page.goto('/console/transactions');
  await tab.logIn('admin');
  /** @type {[view: string, query: Record<string, string>, content: string][]} */
  const pages = [
    ['overview', {}, 'tbody tr'], ['topics', {}, 'tbody tr'], ['topic', { name: 'large' }, '.record'],
    ['topic', { name: 'large', tab: 'partitions' }, 'tbody tr'], ['topic', { name: 'large', tab: 'configs' }, 'tbody tr'],
    ['groups', {}, 'tbody tr'], ['group', { name: 'group-7' }, 'tbody tr'], ['streams', {}, 'tbody tr'],
    ['stream', { topic: 'ledger', key: 'order-7' }, '.record'], ['story', { id: 'order-7' }, '.record'], ['transactions', {}, '.empty'],
    ['access', {}, 'tbody tr'], ['access', { tab: 'audit' }, '.record'], ['topic', { name: 'large', key: 'the-oldest' }, '.record'],
  ];
  console.log('first (ms)  second  third  page');
  for (const [view, query, content] of pages) {
    const times = [];
    for (let turn = 0; turn < 3; turn++) {
      await tab.visit(view, query);
      // The page's own clock starts with the navigation, so the time includes loading all scripts.
      const time = await tab.page.evaluate((content) => new Promise((resolve) => {
        const check = () => (document.querySelector(content) ? resolve(performance.now()) : requestAnimationFrame(check));
        check();
      }), content);
      times.push(String(Math.round(Number(time))).padStart(7));
    }
    console.log(`   ${times.join(' ')}  ${view} ${new URLSearchParams(query)}`);
  }
  console.log(await tab.page.getByText(/match(es)? in all/).innerText());
  await tab.close();
} finally {
  await Promise.all([browser.close(), cluster.stop()]);
}
