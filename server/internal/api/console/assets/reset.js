// The dialog that resets a group's offsets. It sends back the very plan that it has shown.

import { change, get, path } from './api.js';
import { openDialog } from './dialog.js';
import { h } from './dom.js';
import { count, plural } from './format.js';
import { reload } from './page.js';
import { localTime, timeExamples } from './start.js';
import { field, notice, select, table } from './widgets.js';

/** @import { Group, ResetPlan, TopicSummary } from './types.js' */

const maxPreviewRows = 200;

/** @type {Record<string, string>} The targets that need a value, with an example of it. */
const examples = { time: timeExamples, offset: '1200', shift: '-100' };

/** @param {Group} group */
export async function resetOffsets(group) {
  const topic = select(await topicsOf(group));
  const partition = h('input', { type: 'number', min: 0, placeholder: 'All' });
  const target = select([['earliest', 'The earliest record'], ['latest', 'The end'], ['time', 'A time'], ['offset', 'An offset'], ['shift', 'Shift by']]);
  const value = h('input', { disabled: true });
  /** @type {ResetPlan | undefined} */
  let plan;

  function targetQuery() {
    const text = value.value.trim();
    if (target.value === 'time') {
      const { time, zone } = localTime(text);
      return { to: time.replace(/^\d+$/, '@$&'), zone }; // A plain number would be an offset.
    }
    if (value.disabled) return { to: target.value };
    if (!/^[-+]?\d[\d,]*$/.test(text)) throw new Error(`Write a whole number, such as ${value.placeholder}`);
    return { [target.value === 'shift' ? 'shift' : 'to']: text.replaceAll(',', '') };
  }

  target.oninput = () => {
    value.placeholder = examples[target.value] ?? '';
    value.disabled = !value.placeholder;
  };

  const route = path`/groups/${group.name}`;
  openDialog({
    title: `Reset the offsets of ${group.name}`,
    content: h('div', { class: 'pair' }, field('Topic', topic), field('Partition', partition), field('Reset to', target), field('Value', value)),
    confirm: group.name,
    action: 'Reset offsets',
    async preview(signal) {
      if (!value.disabled && !value.value) return undefined;
      const query = { topic: topic.value, partition: partition.value, ...targetQuery() };
      /** @type {[Group, ResetPlan]} */
      const [{ members }, current] = await Promise.all([get(route, {}, signal), get(`${route}/reset`, query, signal)]);
      plan = current;
      return { isImpossible: members.length > 0, content: [members.length > 0 && notice('warn', 'The group has members.', 'Stop its consumers first, or they would overwrite the new offsets.'), ...describe(plan)] };
    },
    async submit() {
      await change('PUT', `${route}/offsets`, plan);
      reload(notice('good', 'The offsets are reset.'));
    },
  });
}

/**
 * A group that has never committed has no topics yet, so the user chooses among all.
 * @param {Group} group
 */
async function topicsOf({ partitions }) {
  if (partitions.length > 0) return [...new Set(partitions.map((p) => p.topic))];
  /** @type {{ topics: TopicSummary[] }} */
  const { topics } = await get('/topics', { view: 'summary' });
  const names = topics.filter((t) => !t.internal).map((t) => t.name);
  if (names.length === 0) throw new Error('There is no topic that you may see, so the group can have no offsets');
  return names;
}

/**
 * Returns how many records a move skips, or as a negative number repeats.
 * @param {ResetPlan['partitions'][number]} move
 */
function distanceOf({ from, to, firstOffset }) {
  return from < 0 ? 0 : to - Math.max(from, firstOffset);
}

/** @param {ResetPlan} plan */
function describe({ partitions }) {
  const distances = partitions.map(distanceOf);
  const skipped = distances.reduce((sum, n) => sum + Math.max(0, n), 0);
  const repeated = distances.reduce((sum, n) => sum + Math.max(0, -n), 0);
  const effects = [repeated > 0 && `read ${plural(repeated, 'record')} again`, skipped > 0 && `skip ${plural(skipped, 'record')}`].filter(Boolean);
  // Where a consumer without an offset would have started depends on its own configuration.
  const fresh = partitions.filter((move) => move.from < 0);
  const waiting = fresh.reduce((sum, move) => sum + move.nextOffset - move.to, 0);
  if (fresh.length > 0) effects.push(`start with ${plural(waiting, 'record')} to read in ${plural(fresh.length, 'partition')} without an offset`);
  return [
    notice(skipped > 0 ? 'warn' : 'info', effects.length > 0 ? `The group will ${effects.join(' and ')}.` : 'The group will neither repeat nor skip a record.'),
    table([
      { title: 'Partition', cell: (move) => move.partition },
      { title: 'From', numeric: true, cell: (move) => (move.from < 0 ? 'none' : count(move.from)) },
      { title: 'To', numeric: true, cell: (move) => count(move.to) },
      { title: 'Change', numeric: true, cell: (move) => (move.from < 0 ? '–' : `${distanceOf(move) > 0 ? '+' : ''}${count(distanceOf(move))}`) },
    ], partitions.slice(0, maxPreviewRows)),
    partitions.length > maxPreviewRows && h('small', {}, `The sums include all ${count(partitions.length)} partitions.`),
  ];
}
