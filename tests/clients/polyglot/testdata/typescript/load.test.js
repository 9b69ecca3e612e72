const { Client, ConflictError } = require('stela-client');

test('the package works with the defaults of Jest', async () => {
  const client = new Client({ nodes: process.env.STELA_HTTP });
  const topic = client.topic('jest');
  await topic.create();
  await topic.stream('a').append('none', [{ type: 't', data: { n: 1 } }]);
  await expect(topic.stream('a').append('none', [{ type: 't' }])).rejects.toThrow(ConflictError);
  expect((await topic.stream('a').read().next()).value.data).toStrictEqual({ n: 1 });
  await client.close();
}, 60_000);
