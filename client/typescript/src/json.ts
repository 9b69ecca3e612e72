import { isBoxedPrimitive, isRegExp, isUint8Array } from 'node:util/types';

/** Like JSON.parse, but an integer that a number cannot hold becomes a bigint. */
export function parse<Value>(text: string): Value {
  if (!/(?:^|[\s:,[])-?\d{16}/.test(text)) return JSON.parse(text); // A reviver is slow.
  return JSON.parse(text, (_, value, { source = '' }) => (!Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value));
}

/** Names a value whose content JSON would lose. The converted value is the result of its toJSON, if it has one. */
function lossOf(original: unknown, converted: unknown): string | undefined {
  if (isUint8Array(original)) return 'Uint8Array'; // A Buffer would convert itself.
  if (converted === null) return Number.isNaN(original?.valueOf?.()) ? 'invalid date' : undefined;
  if (typeof converted === 'number') return Number.isFinite(converted) ? undefined : String(converted);
  if (typeof converted !== 'object') return undefined;
  if (Array.isArray(converted)) return converted.map((item) => typeof item).find((type) => type === 'function' || type === 'symbol');
  if (Symbol.toStringTag in converted) return String(converted[Symbol.toStringTag]);
  if (isBoxedPrimitive(converted)) return lossOf(undefined, converted.valueOf());
  if (Error.isError(converted) || isRegExp(converted)) return converted.constructor.name;
  if (Object.keys(converted).length > 0) return undefined;
  const members = Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(converted) ?? {}));
  return Symbol.iterator in converted || members.some(([name, member]) => member.get && name !== '__proto__') ? 'object without public fields' : undefined;
}

/** Like JSON.stringify, but it writes bigints, and rejects values that would be stored as null or {}. */
export function stringify(document: unknown): string {
  const text: string | undefined = JSON.stringify(document, function (name, value: unknown) {
    const loss = lossOf(this[name], value);
    if (loss) throw new TypeError(`JSON cannot hold the ${loss}${name && ` in "${name}"`}: convert it first`);
    if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) return JSON.rawJSON(value.toExponential()); // It must read back as a number.
    return typeof value === 'bigint' ? JSON.rawJSON(String(value)) : value;
  });
  if (text === undefined) throw new TypeError(`JSON cannot hold a value of type ${typeof document}: pass data, or null`);
  return text;
}
