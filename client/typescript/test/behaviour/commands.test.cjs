const { inspect } = require('node:util');
const { api, connect, eventually, times, watched } = require('./setup.cjs');
const { stopTime, watchPauses } = require('./time.cjs');

const events = (...values) => values.map((n) => ({ type: 't', data: { n } }));

/** Returns what a command sees, and then spoils it. */
async function seen(topic, key, options) {
  let values;
  await topic.stream(key).handle('look', (history) => {
    const own = history.splice(0).filter(({ type }) => type === 't');
    values = own.map(({ data }) => data.n++);
    return [];
  }, options);
  return values;
}

const starts = (proxy) => proxy.requests.filter(({ method }) => method === 'GET').map(({ url }) => Number(/from=(\d+)/.exec(url)?.[1] ?? 0));

async function remembered(options) {
  const all = await watched({}, options);
  await all.topic.stream('a').append('none', events(1, 2));
  await seen(all.topic, 'a');
  return all;
}

test('a command reads only the events that the client has not seen', async () => {
  const { client, name, proxy } = await remembered();
  await connect().topic(name).stream('a').append(1, events(3));
  expect(await seen(client.topic(name), 'a')).toEqual([1, 2, 3]);
  expect(await seen(client.topic(name), 'a')).toEqual([1, 2, 3]);
  expect(starts(proxy)).toEqual([0, 2, 3]);
});

test.each([[0, [0, 0, 0, 0]], [15_000, [0, 1, 0, 0]], [25_000, [0, 1, 0, 1]]])('the cache stays within %d bytes', async (cacheBytes, want) => {
  const { topic, proxy } = await watched({}, { cacheBytes });
  for (const key of 'ab') await topic.stream(key).append('none', events('x'.repeat(10_000)));
  for (const key of 'aaba') await seen(topic, key);
  expect(starts(proxy)).toEqual(want);
});

test.each([['a truncation', '?before=1', [2]], ['an erasure', '?before=end&erase=true', []]])('a command notices %s', async (_, query, rest) => {
  const { topic, name } = await remembered();
  await api(`/topics/${name}/streams/a${query}`, 'DELETE');
  await expect(seen(topic, 'a')).rejects.toMatchObject({ kind: 'stream-truncated' });
  expect(await seen(topic, 'a', { allowTruncated: true })).toEqual(rest);
});

test.each([[[]], [[7]], [[7, 8, 9]]])('a command notices a recreated topic with the events %j', async (values) => {
  const { topic, name } = await remembered();
  await api(`/topics/${name}`, 'DELETE');
  await topic.create({ partitions: 1 });
  await topic.stream('a').append('none', events(...values));
  expect(await seen(topic, 'a')).toEqual(values);
});

test.each(['"1-restored"', ''])('a command reads everything again when the entity tag becomes %j', async (etag) => {
  const { topic, proxy } = await remembered();
  proxy.headers = { etag };
  expect(await seen(topic, 'a')).toEqual([1, 2]);
  expect(starts(proxy)).toEqual([0, 2, 0]);
});

/** Returns a decision's history, without having used it. */
async function historyOf(stream) {
  let kept;
  await stream.handle('look', (history) => {
    kept = history;
    return [];
  });
  return kept;
}

test('a history works like an array of its own', async () => {
  const stream = (await watched()).topic.stream('a');
  await stream.append('none', [{ type: 't', data: JSON.parse('{"n":[1],"__proto__":{"m":1}}'), tags: ['x'] }, { type: 't', data: Buffer.of(255) }, { type: 't', data: 2n ** 70n }]);
  const uses = [
    (h) => [h[0].data.n.push(2), h[0].data.__proto__.m++, h[0].tags.pop(), (h[0].attributes.x = 1), h[1].data.fill(0), (h[2].type = 'u')],
    (h) => [Array.isArray(h), h.length, h.at(-1), h[3], h[-1], h['01'], h[''], 2 in h, 3 in h, h.indexOf(h[1]), [].concat(h), [...h], h.slice(1)],
    (h) => [h.shift(), h.push(1), h.reverse().length, h[0]],
    (h) => h.sort((a, b) => b.version - a.version).length,
    (h) => [(h.length = 1), (h.length = 2), h[1], delete h[0], h[0]],
    (h) => Object.entries(h),
    (h) => Object.freeze(h)[1],
    (h) => inspect(h).includes('version: 2'),
    () => {},
  ];
  for (const use of uses) {
    const [history, plain] = [await historyOf(stream), []];
    for await (const event of stream.read()) plain.push(event);
    expect(inspect([use(history), [...history]], { depth: 9 })).toBe(inspect([use(plain), [...plain]], { depth: 9 }));
  }
});

test('a command parses no remembered event, and its history does not grow later', async () => {
  const { topic } = await remembered();
  const parse = jest.spyOn(JSON, 'parse');
  const earlier = await historyOf(topic.stream('a'));
  expect(parse.mock.calls.filter(([text]) => text.includes('specversion'))).toEqual([]);
  await topic.stream('a').append(1, events(3));
  expect(await times(2, () => seen(topic, 'a'))).toEqual([[1, 2, 3], [1, 2, 3]]);
  expect(earlier.map(({ data }) => data.n)).toEqual([1, 2]);
});

test('concurrent commands on one stream all succeed', async () => {
  const { topic } = await watched();
  await times(50, (i) => topic.stream('a').handle(String(i), (history) => events(history.length)));
  expect(await seen(topic, 'a')).toEqual([...Array(50).keys()]);
});

/** Starts commands that all make their first decision on the empty stream, and returns the number of decisions. */
async function compete(topic, count, beforeLaterDecision) {
  let decisions = 0;
  await times(count, (i) => topic.stream('a').handle(String(i), async () => {
    await (++decisions <= count ? eventually(() => decisions >= count) : beforeLaterDecision?.());
    return events(i);
  }));
  return decisions;
}

test('competing commands keep their turns while requests are slow', async () => {
  const { topic, proxy } = await watched();
  const [time, endPauses] = [stopTime(), watchPauses()];
  proxy.before = ({ method }) => {
    if (method === 'GET') time.skip(10_000);
    endPauses();
  };
  expect(await compete(topic, 8)).toBe(8 + 7);
});

test('a slow decision does not stop the other commands', async () => {
  const { topic } = await watched();
  stopTime();
  let deciding = 0;
  await compete(topic, 3, () => ++deciding === 1 && eventually(() => deciding > 1));
  expect(await seen(topic, 'a')).toHaveLength(3);
});
