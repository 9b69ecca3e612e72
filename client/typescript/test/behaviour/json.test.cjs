const { parse, stringify } = require('../../build/src/json.js');

test.each([
  [2 ** 53 - 1, '9007199254740991'],
  [2n ** 53n, '9007199254740992'],
  [-(2n ** 53n) - 1n, '-9007199254740993'],
  [10n ** 400n, `1${'0'.repeat(400)}`],
  [2 ** 53, '9.007199254740992e+15'],
  [{ text: '€ 9007199254740993', list: [2n ** 64n, 0.5, null, true] }, '{"text":"€ 9007199254740993","list":[18446744073709551616,0.5,null,true]}'],
])('value %# keeps its digits and its type', (value, text) => {
  expect(stringify(value)).toBe(text);
  expect(parse(text)).toEqual(value);
});

test('an error is rejected', () => {
  expect(() => stringify({ cause: new RangeError('lost') })).toThrow('JSON cannot hold the RangeError in "cause"');
});
