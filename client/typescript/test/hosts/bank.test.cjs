// Runs the bank inside Jest's sandbox, which has its own module loader and globals. TestHosts checks the results.

const { serve } = require('./bank.cjs');

test('the bank serves until it is stopped', () => expect(serve()).resolves.toBeUndefined(), 600_000);
