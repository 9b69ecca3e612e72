const { Reject, RejectedError } = require('stela-client');
const { Outcomes } = require('../../build/src/outcomes.js');
const { api, eventually, take, times, watched } = require('./setup.cjs');
const { waitWithoutLimit } = require('./time.cjs');

/** Returns the requests and the warnings for outcomes that arrive together. */
async function settle(all, errorFor) {
  const [bodies, warnings] = [[], []];
  const outcomes = new Outcomes(async (body) => {
    bodies.push(body);
    if (errorFor?.(body)) throw errorFor(body);
  }, (warning) => warnings.push(warning));
  await Promise.all(all.map((one) => outcomes.settle(...one)));
  return { bodies, warnings };
}

test('a request has a limit', async () => {
  const { bodies } = await settle(await times(250, (i) => [String(i), 'release', { errors: 'e' }]));
  expect(bodies.map(({ release, errors }) => [release.length, Object.keys(errors).length])).toEqual([[100, 100], [100, 100], [50, 50]]);
});

test('a stale receipt repeats nothing', async () => {
  const result = await settle([['a', 'accept'], ['b', 'accept']], () => new RejectedError(409, { type: 'urn:stela:problem:stale-receipt' }));
  expect(result).toEqual({ bodies: [{ accept: ['a', 'b'] }], warnings: [expect.stringContaining('delivered again')] });
});

test('rejected details affect only their receipt', async () => {
  const all = [['a', 'accept'], ['b', 'return', { retryAfter: 2 }], ['c', 'reject', { errors: 'e' }]];
  const { bodies, warnings } = await settle(all, (body) => body.retryAfter && new RejectedError(400, {}));
  expect(bodies.filter((body) => !body.retryAfter)).toEqual([{ accept: ['a'] }, { reject: ['c'], errors: { c: 'e' } }, { release: ['b'] }]);
  expect(warnings).toEqual([]);
});

test('outcomes gather during a request, and outlast a stop', async () => {
  waitWithoutLimit();
  const { topic, name, proxy } = await watched();
  const [settled, bodies] = [jest.spyOn(Outcomes.prototype, 'settle'), []];
  await times(8, (i) => topic.send(i));
  proxy.before = ({ url, body }) => url.endsWith('/acknowledge') && bodies.push(JSON.parse(body)) && eventually(() => settled.mock.calls.length === 8);
  let [started, finishFirst] = [0, undefined];
  await take(topic, 8, async ({ offset }) => {
    const turn = offset === 0 && new Promise((resolve) => (finishFirst = resolve));
    if (++started === 8) finishFirst();
    await (turn || eventually(() => bodies.length > 0)); // The first outcome leaves although no other job ends.
    if (offset === 7) throw new Reject();
  });
  expect(bodies.map(({ accept, reject }) => [accept.length, reject?.length])).toEqual([[1, undefined], [6, 1]]);
  expect(await api(`/queues/${name}`)).toMatchObject({ accepted: 7, failed: 1, inFlight: 0 });
});

test('a request that hangs does not hold back the next', async () => {
  const { topic, name, proxy, warnings } = await watched();
  await times(2, (i) => topic.send(i));
  let isHanging = false;
  proxy.before = async ({ url }) => {
    if (!url.endsWith('/acknowledge') || isHanging) return;
    isHanging = true;
    await eventually(async () => (await api(`/queues/${name}`)).accepted === 1);
  };
  await take(topic, 2, ({ offset }) => offset && eventually(() => isHanging));
  expect(await api(`/queues/${name}`)).toMatchObject({ accepted: 2, inFlight: 0 });
  expect(warnings).toEqual([]);
});
