// Turns the places in a topic that people type into parameters. The node parses the times.

import { zoneAt } from './format.js';

export const timeExamples = '15m, 2026-11-22 10:00';

// A longer text is no time, and might not fit into a URL.
const maxTimeLength = 200;

/**
 * Returns a time with the browser's offset from UTC, which applies unless the text has a zone.
 * @param {string} text
 */
export function localTime(text) {
  if (/^@?\d{10,19}(\.\d{1,9})?$/.test(text)) return { time: text, zone: '+00:00' }; // A Unix time does not start with a year.
  // The offset depends on the season, so it is taken on the day of the text.
  const clock = /\d\d:\d\d/.exec(text)?.[0] ?? '00:00';
  const day = /^(\d{4})\D?(\d\d?)\D?(\d\d?)/.exec(text)?.slice(1).map((part) => part.padStart(2, '0')).join('-');
  const near = (day && Date.parse(`${day}T${clock}`)) || (/\d{4}/.test(text) && Date.parse(text)) || Date.now();
  return { time: text.slice(0, maxTimeLength), zone: zoneAt(new Date(near)) };
}

/**
 * Returns the parameters for an offset, which may have separators as the console prints it, or for a time.
 * @param {string} text
 * @param {number} nextOffset of the chosen partition, or 0 without one
 * @returns {{offset?: string, time?: string, zone?: string}}
 */
export function parseStart(text, nextOffset) {
  if (text === '') return {};
  // A Unix time has ten digits or more, and few partitions have such offsets.
  const isUnixTime = /^\d{10,}$/.test(text) && text.length > String(nextOffset).length;
  return /^\d[\d,]*$/.test(text) && !isUnixTime ? { offset: text.replaceAll(',', '') } : localTime(text);
}
