// One record as a row that opens to its contents.

import { get, path } from './api.js';
import { decodedParts, previewOf } from './decoded.js';
import { h, show } from './dom.js';
import { count, localTime, shorten } from './format.js';
import { link } from './page.js';
import { decode, preview, viewer } from './value.js';
import { badge, errorNotice, table } from './widgets.js';

/** @import { Child } from './dom.js' */
/** @import { Page } from './page.js' */
/** @import { Contents, StoredRecord } from './types.js' */

const maxHeaderRows = 200;
const maxInlineLength = 240;
const maxStoryId = 1000;

/**
 * Returns the text of the last header whose name matches.
 * @param {Contents} record
 * @param {RegExp} name
 */
export function headerOf(record, name) {
  return record.headers.findLast((header) => name.test(header.name ?? ''))?.value ?? '';
}

/**
 * Returns a link to the message that a dead letter is about, or false for any other record.
 * @param {Contents} record
 */
function jobLink(record) {
  const [name = '', partition, at] = [/^__dlq\.errors\.topic$/, /^__dlq\.errors\.partition$/, /^__dlq\.errors\.offset$/].map((header) => headerOf(record, header));
  return name !== '' && link('topic', { name, partition, at, order: 'oldest' }, `The failed message: ${shorten(name, 60)} ${partition} / ${at}`);
}

/**
 * Says why a record has no value, if it has none.
 * @param {Contents} record
 */
export function absenceOf(record) {
  if (headerOf(record, /^ce_erased$/) === 'true') return 'erased';
  if (record.key === null && jobLink(record)) return 'dead letter';
  return headerOf(record, /^ce[-_]type$/) ? 'no data' : 'tombstone';
}

const absences = {
  erased: 'The data of this record was erased.',
  'dead letter': 'This dead letter has no copy of its message. The link below leads to the message.',
  'no data': 'This event has no data. In a compacted topic, such a record deletes its key.',
  tombstone: 'This is a tombstone: a record without a value. In a compacted topic, it deletes its key.',
};

/**
 * Returns a row whose content is made when it is first opened.
 * @param {Child} summary
 * @param {() => Child | Promise<Child>} contentOf
 */
export function expandable(summary, contentOf) {
  const content = h('div', { class: 'stack tight contents' });
  const row = h('details', { class: 'record' }, h('summary', {}, summary), content);
  let loaded = false;
  row.addEventListener('toggle', async () => {
    if (!row.open || loaded) return;
    try {
      show(content, await contentOf());
      loaded = true;
    } catch (error) {
      show(content, errorNotice(error));
    }
  });
  return row;
}

/**
 * Returns a list of expandable rows below the names of their cells.
 * @param {string[]} headings
 * @param {HTMLElement} list
 */
export function withHeadings(headings, list) {
  return h('div', { class: 'headed' }, h('div', { class: 'headings' }, headings.map((text) => h('span', {}, text))), list);
}

/** @param {string | undefined} time */
export function timeCell(time) {
  return h('time', { title: time }, time ? shorten(localTime(time), 34) : 'no time');
}

/** @param {StoredRecord} record */
export function transactionBadge({ transaction }) {
  return transaction === 'aborted' ? [badge('aborted', 'bad'), ' '] : transaction === 'open' ? [badge('uncommitted', 'warn'), ' '] : [];
}

/**
 * @param {Page} page
 * @param {string} topic
 * @param {StoredRecord} record
 */
export function recordRow(page, topic, record) {
  return expandable([
    timeCell(record.time),
    h('span', { class: 'position', title: 'Partition and offset' }, `${record.partition} / ${count(record.offset)}`),
    h('span', { class: 'key' }, previewOf(record, 'key', '')),
    h('span', { class: 'preview' }, transactionBadge(record), previewOf(record, 'value', absenceOf(record))),
  ], () => storedContents(page, topic, record));
}

/**
 * Returns all that a record has. It reads a clipped one again.
 * @param {Page} page
 * @param {string} topic
 * @param {StoredRecord} record
 * @param {boolean} isPartial
 */
export async function storedContents(page, topic, record, isPartial = Boolean(record.clippedFrom)) {
  const { partition, offset } = record;
  /** @type {{ records: StoredRecord[] }} */
  const { records: [whole] } = isPartial ? await get(path`/topics/${topic}/records`, { partition, offset, limit: 1 }, page.signal) : { records: [record] };
  if (whole?.offset !== offset) throw new Error('Retention or compaction has removed this record');
  return [...decodedParts(whole), ...contents(whole, link('topic', { name: topic, partition, at: offset, order: 'oldest', written: whole.time }, 'Link to this record'))];
}

/**
 * @param {Contents} record
 * @param {Node} [place] a link to the record
 */
function contents(record, place) {
  const [key, value] = [decode(record.key, record.keyBase64), decode(record.value, record.valueBase64)];
  const headers = record.headers.map((header) => ({ name: decode(header.name, header.nameBase64), value: decode(header.value, header.valueBase64) }));
  const correlation = headerOf(record, /correlation[-_.]?id$/i);
  /** @type {(id: unknown, text: string) => Node | false} */
  const story = (id, text) => typeof id === 'string' && id !== '' && id.length <= maxStoryId && link('story', { id }, text);
  /** @type {(label: string, part: typeof key) => Node} */
  const inline = (label, part) => {
    if (part !== null && (typeof part !== 'string' || new Blob([part]).size > maxInlineLength)) return viewer(label, part);
    return h('code', {}, preview(part, 'null'));
  };
  return [
    key !== null && h('div', { class: 'row' }, new Blob([key]).size <= maxInlineLength && typeof key === 'string' && h('h3', {}, 'Key'), h('div', { class: 'grow' }, inline('Key', key))),
    value === null ? h('p', {}, absences[absenceOf(record)]) : viewer('Value', value),
    headers.length > 0 && table([
      { title: 'Header', wide: true, cell: (header) => inline('Name', header.name) },
      { title: 'Value', wide: true, cell: (header) => inline('Header', header.value) },
    ], headers.slice(0, maxHeaderRows)),
    headers.length > maxHeaderRows && h('small', {}, `A download has all ${count(headers.length)} headers.`),
    h('div', { class: 'row links' }, jobLink(record), story(key, 'Story of this key'), story(correlation, 'Story of this correlation id'), place),
  ];
}
