// Formats numbers and times for people.

const whole = new Intl.NumberFormat('en-US');
const rounded = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 });

/** @param {number} n */
export function count(n) {
  return whole.format(n);
}

/**
 * @param {number} n
 * @param {string} noun in the singular
 */
export function plural(n, noun) {
  return `${count(n)} ${noun}${n === 1 ? '' : 's'}`;
}

/** @param {number} n */
export function bytes(n) {
  const units = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, n * 1.0005)) / 3));
  return `${rounded.format(power === 0 ? Math.round(n) : n / 1000 ** power)} ${units[power]}`;
}

/** @param {number} ms */
export function duration(ms) {
  if (ms < 1000) return `${rounded.format(ms)} ms`;
  if (ms < 10_000) return `${(ms / 1000).toFixed(1)} s`;
  if (ms < 120_000) return `${Math.round(ms / 1000)} s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${Math.round(ms / 3_600_000)} h`;
  return `${count(Math.round(ms / 86_400_000))} days`;
}

/**
 * Returns the browser's offset from UTC at a time, such as +01:00.
 * @param {Date} at
 */
export function zoneAt(at) {
  const minutes = -at.getTimezoneOffset();
  return (minutes < 0 ? '-' : '+') + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
}

/**
 * Returns a time in the browser's zone, to the millisecond and with that zone.
 * @param {string} text RFC 3339
 */
export function localTime(text) {
  const at = new Date(text);
  if (Number.isNaN(at.getTime())) return text;
  const local = new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString();
  return local.replace('T', ' ').replace('Z', ` ${zoneAt(at).replace('+00:00', 'UTC')}`);
}

/**
 * @param {string} text
 * @param {number} length
 */
export function shorten(text, length = 120) {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}
