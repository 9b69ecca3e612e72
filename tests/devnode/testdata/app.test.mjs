import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import test from 'node:test';
import { startStela } from './stela.mjs';

// The second test could not create the topic on the node of the first.
for (const name of ['first', 'second']) {
  test(name, async (t) => {
    const { kafka, http } = await startStela(t);
    execFileSync('stela', ['topic', 'create', 'orders', '-b', kafka]);
    assert.equal((await fetch(`http://${http}/v1/topics/orders`)).status, 200);
  });
}
