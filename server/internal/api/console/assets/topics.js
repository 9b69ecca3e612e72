// The list of topics, and the dialog that creates one.

import { change, get } from './api.js';
import { openDialog, parsePairs } from './dialog.js';
import { h } from './dom.js';
import { bytes, count, plural } from './format.js';
import { href, link, navigate } from './page.js';
import { emptyState, listing } from './parts.js';
import { review } from './units.js';
import { badge, button, field, notice, select } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { TopicSummary } from './types.js' */
/** @import { Column } from './widgets.js' */

/** @type {Column<TopicSummary>[]} */
const columns = [
  { title: 'Name', sort: (t) => t.name, cell: (t) => [link('topic', { name: t.name }, t.name), ' ', topicBadges(t)] },
  { title: 'Partitions', numeric: true, minor: true, sort: (t) => t.partitions, cell: (t) => count(t.partitions) },
  { title: 'Records', numeric: true, sort: (t) => t.records, cell: recordCount },
  { title: 'Size', numeric: true, sort: (t) => (t.bytes ?? -1) + (t.coldBytes ?? 0), cell: (t) => topicSize(t).split(', ').map((line) => h('div', {}, line)) },
];

/** @param {Page} page */
export function topicsView(page) {
  page.setTitle('Topics', { actions: !page.viewer.readOnly && page.viewer.createsTopics && button('Create topic', createTopic, 'primary') });
  const list = listing(page, columns, {
    empty: emptyState('There are no topics that you may see. Create the first one:', `stela topic create orders${page.connectionFlags}`),
    search: { label: 'Filter topics', textOf: (t) => t.name },
  });
  page.show(list.element);
  page.poll(5000, async () => list.update(await listTopics(page)));
}

/**
 * Returns the topics, the internal ones last.
 * @param {Page} page
 */
export async function listTopics(page) {
  /** @type {{ topics: TopicSummary[] }} */
  const { topics } = await get('/topics', { view: 'summary' }, page.signal);
  return topics.sort((a, b) => Number(a.internal ?? false) - Number(b.internal ?? false));
}

/** @param {TopicSummary} topic */
export function topicBadges(topic) {
  if (topic.closed) return badge('closed while copying', 'warn');
  return topic.internal ? badge('internal') : topic.eventStore ? badge('event store', 'info') : topic.compacted && badge('compacted');
}

/**
 * The count is that of offsets, and compaction leaves gaps in them.
 * @param {TopicSummary} topic
 */
export function recordCount(topic) {
  return `${topic.compacted && topic.records > 0 ? '≤ ' : ''}${count(topic.records)}`;
}

/** @param {TopicSummary} topic */
export function topicSize(topic) {
  if (topic.bytes === undefined) {
    return '…';
  }
  return topic.tiered ? `${bytes(topic.bytes)} local, ${bytes(topic.coldBytes ?? 0)} cold` : bytes(topic.bytes);
}

/**
 * @param {string} done
 * @param {string[]} warnings
 */
export function changeNotice(done, warnings) {
  return notice(warnings.length > 0 ? 'warn' : 'good', done, warnings.map((warning) => h('p', {}, warning)));
}

/**
 * Returns a check for a dialog. It fails once for a min.insync.replicas that would stop writes, so that the user has to submit again.
 * @param {() => Promise<number>} countNodes
 */
export function replicasCheck(countNodes) {
  let confirmed = 1;
  return async (/** @type {Record<string, string | null>} */ configs) => {
    const demanded = Number(configs['min.insync.replicas']);
    if (!(demanded > 1) || demanded === confirmed) return;
    const nodes = await countNodes();
    if (demanded <= nodes) return;
    confirmed = demanded;
    throw new Error(`The value ${demanded} for min.insync.replicas stops all writes with acks=all, because the cluster has ${plural(nodes, 'node')}. Submit again to save it anyway`);
  };
}

/** A user who may create topics need not be allowed to describe the cluster. */
function countNodes() {
  return get('/cluster').then((/** @type {{ nodes: unknown[] }} */ cluster) => cluster.nodes.length, () => Infinity);
}

function createTopic() {
  const checkReplicas = replicasCheck(countNodes);
  const name = h('input', { required: true, autocapitalize: 'none', spellcheck: 'false' });
  const partitions = h('input', { type: 'number', min: 1, placeholder: "The cluster's default" });
  const kind = select([
    ['', 'Log: keeps records for the retention time'],
    ['cleanup.policy=compact', 'Compacted: keeps the newest record of each key'],
    ['eventstore.enable=true', 'Event store: keeps a versioned stream for each key'],
  ]);
  const configs = h('textarea', { rows: 3, placeholder: 'retention.ms=86400000' });
  openDialog({
    title: 'Create a topic',
    content: [field('Name', name), field('Partitions', partitions), field('Kind', kind), field('Configs', configs, 'One name=value on each line.')],
    confirm: 'create',
    action: 'Create',
    async preview() {
      // A line that is still being typed is no error yet.
      const complete = configs.value.split('\n').filter((line) => line.includes('=')).join('\n');
      const { meanings, warnings } = review([...new Map(parsePairs(complete))]);
      return { content: [meanings, warnings], isHarmless: warnings.length === 0 };
    },
    async submit() {
      const topic = {
        name: name.value.trim(),
        partitions: partitions.value ? Number(partitions.value) : undefined,
        configs: Object.fromEntries(parsePairs(`${kind.value}\n${configs.value}`)),
      };
      await checkReplicas(topic.configs);
      const warnings = await change('POST', '/topics', topic);
      navigate(href('topic', { name: topic.name }), changeNotice('The topic is created.', warnings));
    },
  });
}
