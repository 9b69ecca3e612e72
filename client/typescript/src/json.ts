// Node.js 20 cannot read or write a bigint as a JSON number, so such numbers pass through JSON as marked strings.

import { randomUUID } from 'node:crypto';

const mark = randomUUID();
const marked = new RegExp(`"${mark}([\\d.e+-]+)"`, 'g');
const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Like JSON.parse, but an integer that a number cannot hold becomes a bigint. */
export function parse<Value>(text: string): Value {
  if (!/(?:^|[\s:,[])-?\d{16}/.test(text)) return JSON.parse(text);
  const safe = text.replace(stringOrNumber, (token) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${mark}${token}"` : token));
  return JSON.parse(safe, (_, value) => (typeof value === 'string' && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value));
}

/** Like JSON.stringify, but it writes bigints, and rejects values that would be stored as null or {}. */
export function stringify(document: unknown): string {
  return JSON.stringify(document, function (name, converted: unknown) {
    const value: unknown = this[name] instanceof Uint8Array ? this[name] : converted; // A Buffer would convert itself.
    const isOpaque = typeof value === 'object' && value !== null && Symbol.toStringTag in value;
    if (isOpaque || (typeof value === 'number' && !Number.isFinite(value))) {
      throw new TypeError(`JSON cannot hold the ${isOpaque ? value[Symbol.toStringTag] : value} in "${name}": convert it first`);
    }
    if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) return mark + value.toExponential(); // It must read back as a number.
    return typeof value === 'bigint' ? mark + value : value;
  }).replace(marked, '$1');
}
