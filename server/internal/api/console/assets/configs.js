// A topic's configs, and the dialog that changes one after it has shown what the change would delete.

import { change, get, path } from './api.js';
import { openDialog } from './dialog.js';
import { h } from './dom.js';
import { bytes, duration, plural, shorten } from './format.js';
import { reload } from './page.js';
import { emptyState, listing } from './parts.js';
import { Problem } from './request.js';
import { changeNotice, replicasCheck } from './topics.js';
import { meaningOf, review } from './units.js';
import { badge, field, notice } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { Tab } from './topic.js' */
/** @import { Loss, Setting, Topic } from './types.js' */
/** @import { Column } from './widgets.js' */

// A longer value is no limit or policy, and might not fit into a URL.
const maxLimitLength = 1000;

/**
 * Returns the value of a config for a table.
 * @param {{ name: string, value: string | null }} config
 */
export function configValue({ name, value }) {
  const meaning = meaningOf(name, value ?? '');
  return [h('code', {}, shorten(value ?? '')), ' ', meaning && h('span', { class: 'muted' }, `(${meaning})`)];
}

/**
 * @param {Page} page
 * @param {Topic} topic
 * @returns {Tab}
 */
export function configsTab(page, topic) {
  /** @type {Column<Setting>[]} */
  const columns = [
    { title: 'Config', wide: true, cell: (s) => [h('code', {}, s.name), h('div', { class: 'muted minor' }, s.documentation)] },
    { title: 'Value', cell: (s) => h('div', { class: 'setting' }, configValue(s), ' ', s.set ? badge('set', 'info') : s.inherited && badge('inherited', 'info')) },
  ];
  if (page.mayChange(topic, 'AlterConfigs')) {
    const edit = (/** @type {Setting} */ s) => h('button', { class: 'small', 'aria-label': `Edit ${s.name}`, onclick: () => editConfig(topic, s) }, 'Edit');
    columns.push({ title: '', numeric: true, cell: (s) => !s.readOnly && edit(s) });
  }
  const list = listing(page, columns, {
    empty: emptyState("A topic's configs need the permission DescribeConfigs on it."),
    search: { label: 'Filter configs', textOf: (s) => s.name },
  });
  return { element: list.element, update: ({ settings }) => list.update(settings.sort((a, b) => Number(b.set) - Number(a.set) || Number(!a.inherited) - Number(!b.inherited))) };
}

/**
 * @param {Topic} topic
 * @param {Setting} setting
 */
function editConfig({ name, partitions }, setting) {
  const checkReplicas = replicasCheck(() => Promise.resolve(partitions[0]?.replicas.length ?? Infinity));
  const value = h('input', { value: setting.value ?? '', spellcheck: 'false' });
  const useDefault = h('input', { type: 'checkbox' });
  useDefault.onchange = () => (value.disabled = useDefault.checked);
  const wanted = () => (useDefault.checked ? null : value.value.trim());
  openDialog({
    title: `Change ${setting.name}`,
    content: [field('Value', value, setting.documentation), setting.set && h('label', { class: 'row' }, useDefault, 'Use the default')],
    confirm: name,
    action: 'Save',
    async preview(signal) {
      const text = wanted();
      const { meanings, warnings } = review([[setting.name, text ?? '']]);
      warnings.push(...await warningsOf(name, { config: setting.name, ...(text !== null && { value: text }) }, signal));
      return { content: [meanings, warnings], isHarmless: warnings.length === 0 };
    },
    async submit() {
      const configs = { [setting.name]: wanted() };
      await checkReplicas(configs);
      reload(changeNotice(`${setting.name} is changed.`, await change('PATCH', path`/topics/${name}`, { configs })));
    },
  });
}

/**
 * @param {string} topic
 * @param {Record<string, string>} query An empty value counts, unlike in other queries.
 * @param {AbortSignal} signal
 */
async function warningsOf(topic, query, signal) {
  if ((query.value ?? '').length > maxLimitLength) return [];
  try {
    /** @type {{ losses: Loss[] }} */
    const { losses } = await get(`${path`/topics/${topic}/losses`}?${new URLSearchParams(query)}`, {}, signal);
    return losses.map(lossNotice);
  } catch (error) {
    // A count that fails must not block the change, nor pass for zero.
    if (!(error instanceof Problem && error.temporary)) throw error;
    return [notice('warn', 'The records that this may delete could not be counted.', shorten(error.message || error.title, 300))];
  }
}

/** @param {Loss} loss */
function lossNotice({ config, limit = 0, records }) {
  const reasons = {
    'retention.ms': `They are older than ${duration(limit)}.`,
    'retention.bytes': `Each partition keeps only its newest ${bytes(limit)}.`,
    'cleanup.policy': 'Compaction keeps only the newest record of each key.',
  };
  return notice('warn', `This deletes up to ${plural(records, 'record')} for good.`, reasons[config]);
}
