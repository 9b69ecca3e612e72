const { readdirSync, readFileSync } = require('node:fs');

test('no module imports itself through others, not even for types', () => {
  const source = `${__dirname}/../../src`;
  const checked = new Set();
  function visit(file, importers) {
    expect(importers).not.toContain(file);
    if (checked.has(file)) return;
    for (const [, name] of readFileSync(`${source}/${file}`, 'utf8').matchAll(/'\.\/(.+)\.js'/g)) visit(`${name}.ts`, [...importers, file]);
    checked.add(file);
  }
  visit('index.ts', []);
  expect([...checked].sort()).toEqual(readdirSync(source).filter((file) => file.endsWith('.ts')));
});
