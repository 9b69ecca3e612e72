// Reads the places in a topic that people type.

/** @type {[name: RegExp, ms: number][]} */
const units = [[/^ms$/, 1], [/^(s|secs?|seconds?)$/, 1000], [/^(m|mins?|minutes?)$/, 60_000], [/^(h|hours?)$/, 3_600_000], [/^(d|days?)$/, 86_400_000]];

export const timeExamples = '15m, 2026-11-22 10:00';

/**
 * Returns a time of RFC 3339 for an age such as 15m, or for a date that is local unless it has a zone.
 * @param {string} text
 */
export function parseTime(text) {
  const age = /^-?(\d+(?:\.\d+)?) ?([a-z]+)(?: ago)?$/.exec(text);
  const date = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d.*))?$/.exec(text);
  let at = NaN;
  if (age) at = Date.now() - Number(age[1]) * (units.find(([name]) => name.test(age[2] ?? ''))?.[1] ?? NaN);
  // Date.parse would take the 30th of February for a day in March.
  if (date && new Date(date[1] ?? '').getUTCDate() === Number(date[1]?.slice(-2))) at = Date.parse(`${date[1]}T${date[2]?.replace(' ', '') ?? '00:00'}`);
  if (Number.isNaN(new Date(at).getTime())) throw new Error(`"${text.slice(0, 40)}" is not a time; write it like ${timeExamples}`);
  return new Date(at).toISOString();
}

/**
 * Returns the parameter for an offset, which may have separators as the console prints it, or for a time.
 * @param {string} text
 */
export function parseStart(text) {
  if (text === '') return {};
  return /^\d[\d,]*$/.test(text) ? { offset: text.replaceAll(',', '') } : { time: parseTime(text) };
}
