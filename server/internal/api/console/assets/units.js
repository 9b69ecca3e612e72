// Says what the numbers in configs mean, because a wrong unit can delete records.

import { h } from './dom.js';
import { bytes, duration, shorten } from './format.js';
import { notice } from './widgets.js';

const tenMinutes = 600_000;

/** Below these values, a user has probably meant seconds or megabytes. */
const floors = new Map([
  ['retention.ms', { floor: tenMinutes, unit: 'milliseconds', effect: 'The topic will keep a record for only' }],
  ['delete.retention.ms', { floor: tenMinutes, unit: 'milliseconds', effect: 'Compaction will keep a tombstone for only' }],
  ['retention.bytes', { floor: 1_000_000, unit: 'bytes', effect: 'Each partition will keep only its newest' }],
]);

/**
 * Returns a number of milliseconds or bytes in units for people, or '' for any other value.
 * @param {string} name
 * @param {string} value
 */
export function meaningOf(name, value) {
  const format = name.endsWith('.ms') ? duration : name.endsWith('.bytes') ? bytes : undefined;
  if (!format || !/^[-+]?\d+$/.test(value)) return '';
  const n = Number(value);
  if (n >= 2 ** 62 || (n === -1 && name.includes('retention'))) return 'no limit';
  return n >= 0 ? format(n) : '';
}

/**
 * Returns what a dialog says about the configs that it is about to save. A warning needs a confirmation.
 * @param {[name: string, value: string][]} configs
 */
export function review(configs) {
  const [meanings, warnings] = /** @type {[Node[], Node[]]} */ ([[], []]);
  for (const [name, value] of configs) {
    const [meaning, rule] = [meaningOf(name, value), floors.get(name)];
    if (!meaning) continue;
    meanings.push(h('p', {}, `${shorten(name, 60)}=${shorten(value, 30)} means `, h('b', {}, meaning), '.'));
    if (rule && Number(value) >= 0 && Number(value) < rule.floor) {
      warnings.push(notice('warn', `${rule.effect} ${meaning}.`, `The unit of ${name} is ${rule.unit}.`));
    }
  }
  return { meanings, warnings };
}
