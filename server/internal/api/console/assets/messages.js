// A topic's messages: the form that selects them, and their download.

import { path, persist, urlOf } from './api.js';
import { undecodedNotice } from './decoded.js';
import { h, patch, show } from './dom.js';
import { Feed } from './feed.js';
import { bytes, count, shorten } from './format.js';
import { href, navigate } from './page.js';
import { emptyState, progress, save } from './parts.js';
import { recordRow } from './record.js';
import { request } from './request.js';
import { localTime, parseStart, timeExamples } from './start.js';
import { button, errorNotice, field, form, notice, select } from './widgets.js';

/** @import { Query } from './api.js' */
/** @import { Page } from './page.js' */
/** @import { StoredRecord, Topic } from './types.js' */

// The browser assembles a download in its memory.
const maxDownloadBytes = 500_000_000;
// A search must fit into a URL.
const maxSearchLength = 1000;

/**
 * @param {Page} page
 * @param {Topic} topic
 */
export function messagesTab(page, topic) {
  const { name } = topic;
  if (!topic.operations.includes('Read')) {
    return { element: emptyState("A topic's messages need the permission Read on it. An administrator grants that with:", `stela acl allow USER read --topic ${name}`) };
  }
  const [toolbar, status] = [searchForm(page, topic), h('div')];
  /** @type {Query} */
  let query;
  try {
    query = queryOf(page, topic);
  } catch (error) {
    return { element: h('div', { class: 'stack tight' }, toolbar, errorNotice(error)) };
  }
  const empty = emptyState('The topic has no messages. Write one:', `echo hello | stela produce ${name}${page.connectionFlags}`);
  const target = linkTarget(page, topic, query);
  const feed = new Feed(page, name, query, (record) => target.mark(record, recordRow(page, name, record)), empty);
  void feed.loaded.then((isLoaded) => isLoaded && target.explain());
  const live = button('Live tail', () => setLive(!page.parameter('live')));

  /** @param {boolean} on */
  function showLive(on) {
    page.remember('live', on ? 'on' : '');
    live.setAttribute('aria-pressed', String(on));
  }

  /** @param {boolean} on */
  function setLive(on) {
    showLive(on);
    // Stopping a tail that has failed would remove its error from the page.
    if (on) void feed.follow().then((failed) => failed && showLive(false));
    else feed.stopFollowing();
  }

  const isNewestFirst = query.direction === 'backward' && !page.parameter('at');
  if (isNewestFirst) setLive(page.parameter('live') !== '');
  const actions = h(
    'div',
    { class: 'row' },
    isNewestFirst && live,
    button('Download', () => download(page, name, query, status)),
    topic.summary.eventStore && h('a', { href: href('streams', { topic: name }) }, 'Show as streams'),
  );
  return {
    element: h('div', { class: 'stack tight' }, toolbar, actions, status, zoneNote(page), target.element, feed.element),
    /** @param {Topic} current */
    update({ partitions, summary }) {
      feed.remove((record) => record.offset < (partitions[record.partition]?.firstOffset ?? 0));
      if (isNewestFirst && !page.parameter('live') && summary.records > 0) feed.fillIfEmpty();
    },
  };
}

/**
 * Opens and marks the record at the offset in the URL, or says why the list lacks it.
 * @param {Page} page
 * @param {Topic} topic
 * @param {Query} query
 */
function linkTarget(page, topic, query) {
  const offset = query.offset && !(query.text || query.key || query.header || query.field) ? Number(query.offset) : -1;
  const element = h('div');
  /** @type {StoredRecord | undefined} */
  let found;
  // After a restore, or in a new topic of the same name, the offset belongs to another record.
  const isLinked = () => ['', found?.time].includes(page.parameter('written'));
  return {
    element,
    /** @type {(record: StoredRecord, row: HTMLDetailsElement) => HTMLElement} */
    mark(record, row) {
      if (record.offset !== offset) return row;
      found = record;
      row.open = row.classList.toggle('linked', isLinked());
      return row;
    },
    explain() {
      if (offset < 0 || (found && isLinked())) return;
      const { firstOffset = 0, nextOffset = 0 } = topic.partitions[Number(query.partition)] ?? {};
      const gone = `The record at offset ${count(offset)} is gone.`;
      const [headline, cause] =
        offset < firstOffset ? [gone, `Retention or a trim has removed it, and the partition now starts at offset ${count(firstOffset)}.`]
        : found || (offset >= nextOffset && page.parameter('written')) ? [gone, 'The topic was created again or restored after the link was made.']
        : offset >= nextOffset ? [`There is no record at offset ${count(offset)} yet.`, '']
        : topic.summary.compacted ? [gone, 'Compaction has removed it, unless the offset only ended a transaction.']
        : [`There is no record at offset ${count(offset)}.`, 'The offset ended a transaction, or its record was removed.'];
      show(element, notice('warn', headline, cause));
    },
  };
}

/**
 * Names the zone of a search that comes from another one.
 * @param {Page} page
 */
function zoneNote(page) {
  const zone = page.parameter('zone');
  return zone && zone !== localTime(page.parameter('at')).zone && notice('info', `This search was made in the time zone UTC${shorten(zone, 10)}.`, 'That zone applies unless its time names another.');
}

/**
 * Returns the API's query for the messages that the URL selects.
 * @param {Page} page
 * @param {Topic} topic
 */
function queryOf(page, topic) {
  const [text, key, header, partition, at, order] = ['text', 'key', 'header', 'partition', 'at', 'order'].map((name) => page.parameter(name));
  const chosen = partition || topic.partitions.length === 1 ? topic.partitions[Number(partition)] : undefined;
  const start = parseStart(at ?? '', chosen?.nextOffset ?? 0);
  // The zone goes into the URL, so that a shared search finds the same records everywhere.
  if (start.zone) page.remember('zone', (start.zone = page.parameter('zone') || start.zone));
  if (start.offset && !partition && topic.partitions.length > 1) throw new Error('Each partition has its own offsets, so choose a partition too');
  return { text, key, header, field: page.parameter('field'), partition, ...start, direction: order === 'oldest' ? 'forward' : 'backward' };
}

/**
 * @param {Page} page
 * @param {Topic} topic
 */
function searchForm(page, topic) {
  /** @type {(name: string, hint: string, type?: string) => HTMLInputElement} */
  const input = (name, hint, type) => h('input', { type, placeholder: hint, value: page.parameter(name), autocapitalize: 'none', spellcheck: 'false' });
  const fields = {
    text: input('text', 'In key, value or headers', 'search'),
    key: input('key', 'Exactly'),
    field: input('field', 'path.name=value'),
    header: input('header', 'name=value'),
    partition: input('partition', 'All', 'number'),
    at: input('at', 'Offset or time'),
    order: select([['', 'Newest first'], ['oldest', 'Oldest first']], page.parameter('order')),
  };
  Object.assign(fields.partition, { min: 0, max: topic.partitions.length - 1 });
  fields.at.title = `An offset, or a time such as ${timeExamples} or @1795341600`;
  // A user who jumps to a place usually wants to read on from there.
  fields.at.oninput = () => (fields.order.value = fields.at.value ? 'oldest' : '');
  const problem = h('div');

  function submit() {
    const values = Object.entries(fields).map(([name, { value }]) => [name, name === 'at' ? value.trim() : value]);
    if (values.map(([, value]) => value).join('').length > maxSearchLength) {
      show(problem, errorNotice(`A search has at most ${maxSearchLength} characters; search for a part of the text`));
    } else {
      const zone = fields.at.value === page.parameter('at') ? page.parameter('zone') : '';
      navigate(href('topic', { name: topic.name, ...Object.fromEntries(values), zone }));
    }
  }

  const toolbar = form(
    'card toolbar',
    submit,
    field('Text', fields.text),
    field('Key', fields.key),
    field('Field', fields.field),
    field('Header', fields.header),
    field('Partition', fields.partition),
    field('Jump to', fields.at),
    field('Order', fields.order),
    h('button', {}, 'Search'),
  );
  return h('div', { class: 'stack tight' }, toolbar, problem);
}

/**
 * Saves the selected messages as JSON Lines, oldest first, so that they can be produced again.
 * @param {Page} page
 * @param {string} topic
 * @param {Query} query
 * @param {Element} status
 */
async function download(page, topic, query, status) {
  if (status.querySelector('progress')) return;
  const cancel = new AbortController();
  const signal = AbortSignal.any([page.signal, cancel.signal]);
  // Reading backward from a place has to stay backward, since the API has no other end for a read.
  const isBefore = query.direction === 'backward' && Boolean(query.offset ?? query.time);
  /** @type {Query} */
  let next = { ...query, direction: isBefore ? 'backward' : 'forward', limit: 10_000 };
  /** @type {Blob[]} */
  const parts = [];
  let [size, total, remaining] = [0, 0, Infinity];
  let undecoded = false;
  try {
    while (remaining > 0 && size < maxDownloadBytes) {
      patch(status, progress(`Downloading: ${bytes(size)}`, total ? 1 - remaining / total : undefined, () => cancel.abort()));
      const url = urlOf(path`/topics/${topic}/records`, next);
      const response = await persist(signal, page.report, () => request(url, { signal, headers: { Accept: 'application/jsonl' } }));
      let part = await response.blob();
      if (isBefore) part = new Blob((await part.text()).split(/(?<=\n)/).reverse());
      parts.splice(isBefore ? 0 : parts.length, 0, part);
      undecoded ||= response.headers.has('Undecoded');
      remaining = Number(response.headers.get('Remaining'));
      [size, total] = [size + part.size, Math.max(total, remaining)];
      next = { ...next, offset: '', time: '', after: response.headers.get('Cursor') };
    }
    save(parts, `${shorten(topic, 200)}.jsonl`);
    const rest = ['Narrow the search, or run ', h('code', {}, `stela topic export ${topic} ${topic}.jsonl`)];
    show(status, remaining > 0 && notice('warn', `The download has only ${bytes(size)} of the messages.`, rest));
    if (undecoded) status.append(undecodedNotice('The download lacks those matches.'));
  } catch (error) {
    show(status, !signal.aborted && errorNotice(error));
  }
}
