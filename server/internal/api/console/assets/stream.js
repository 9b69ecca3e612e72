// One stream: its events, newest first, with new ones as they are appended.

import { path, urlOf } from './api.js';
import { h, patch, show } from './dom.js';
import { shorten } from './format.js';
import { link } from './page.js';
import { emptyState } from './parts.js';
import { expandable, storedContents, timeCell, withHeadings } from './record.js';
import { Problem, request } from './request.js';
import { decode, preview } from './value.js';
import { badge, moreButton } from './widgets.js';

/** @import { Query } from './api.js' */
/** @import { Page } from './page.js' */
/** @import { StreamEvent } from './types.js' */

const pageSize = 50;
const maxRows = 500;
const liveInterval = 500;

/** @param {Page} page */
export function streamView(page) {
  const topic = page.parameter('topic');
  const key = decode(page.parameter('key'), page.parameter('key64') || undefined) ?? '';
  const isText = typeof key === 'string';
  const route = path`/topics/${topic}/streams/${key}`;
  /** @param {boolean} isLive */
  const setTitle = (isLive) => page.setTitle(isText ? key : new TextDecoder().decode(key), {
    parent: link('streams', { topic }, `Streams of ${topic}`),
    badges: isLive && badge('live', 'good'),
    actions: isText && link('story', { id: key }, 'Story across all topics'),
  });
  setTitle(false);
  const [list, footer] = [h('div', { class: 'records' }), h('div')];
  const more = moreButton(() => loadOlder().then(() => page.report(undefined), page.report));
  page.show(withHeadings(['Time', 'Version', 'Type', 'Data'], list), footer);
  // The newest version in the list, and the topic and history in which it was counted.
  let [version, origin] = [-1, ''];
  let rowsToKeep = maxRows;
  /** The oldest version in the list, or NaN if the list is empty. */
  const oldest = () => Number(list.lastElementChild?.getAttribute('data-version') ?? NaN);
  /** @param {StreamEvent} event */
  const rowOf = (event) => eventRow(page, topic, event);
  /** @param {Query} query Only an event's record has its data exactly as it is stored. */
  async function read(query) {
    const response = await request(urlOf(route, query), { signal: page.signal, headers: { Prefer: 'records' } });
    /** @type {StreamEvent[]} */
    const events = await response.json();
    const [start, end] = [Number(response.headers.get('Stream-Start')), Number(response.headers.get('Stream-Version'))];
    return { events, start, end, origin: originOf(response) };
  }

  /** Adds the events before the oldest row. */
  async function loadOlder() {
    // New events must not push out the rows that the user has asked for.
    rowsToKeep = list.childElementCount + pageSize + maxRows;
    const before = oldest();
    const older = await read({ direction: 'backward', from: before - 1, limit: pageSize });
    // The list may have started over or lost rows during the read, and then these events do not continue it.
    if (oldest() !== before || older.origin !== origin) return;
    list.append(...older.events.map(rowOf));
    offerOlder(older.start);
  }

  /** @param {number} start the first version that the stream still has */
  function offerOlder(start) {
    const truncated = start > 0 && h('small', {}, `The events before version ${start} are truncated.`);
    // Inserting the button again would lose its focus, and a click that has begun.
    if (!(oldest() > start)) patch(footer, truncated);
    else if (!more.isConnected) show(footer, more);
  }

  /** Replaces the list with the newest events. */
  async function restart() {
    show(list);
    more.remove();
    [version, rowsToKeep] = [-1, maxRows];
    try {
      const newest = await read({ direction: 'backward', from: 'end', limit: pageSize });
      [version, origin] = [Number(newest.events[0]?.sequence ?? newest.end), newest.origin];
      show(list, newest.events.map(rowOf));
      offerOlder(newest.start);
    } catch (error) {
      if (!(error instanceof Problem && error.kind === 'no-stream')) throw error;
      patch(footer, emptyState('The stream has no events yet. They appear here as soon as they are appended.'));
    }
  }

  /** Adds the new events, and reports whether they continue the list. */
  async function loadNewer() {
    const newer = await read({ from: version + 1, limit: maxRows });
    // A truncation or an erasure hides events that the list may have.
    if (oldest() < newer.start || newer.origin !== origin || newer.end > version + maxRows) return false;
    list.prepend(...newer.events.map(rowOf).reverse());
    version = Number(newer.events.at(-1)?.sequence ?? version);
    while (list.childElementCount > rowsToKeep) list.lastElementChild?.remove();
    offerOlder(newer.start);
    return true;
  }

  page.poll(liveInterval, async () => {
    try {
      if (version < 0 || !(await loadNewer())) await restart();
      setTitle(true);
    } catch (error) {
      setTitle(false);
      if (!(error instanceof Problem && [404, 410].includes(error.status))) throw error;
      await restart();
    }
  });
}

/**
 * Returns the entity tag without the version. It changes with a restore, and if the topic is created again.
 * @param {Response} response
 */
function originOf(response) {
  return response.headers.get('ETag')?.replace(/^\D*\d+/, '') ?? '';
}

/**
 * @param {Page} page
 * @param {string} topic
 * @param {StreamEvent} event
 */
function eventRow(page, topic, { '@record': record, time, sequence, type }) {
  const row = expandable([
    timeCell(time),
    h('span', { class: 'position' }, `version ${sequence}`),
    h('span', { class: 'key' }, shorten(type ?? '')),
    h('span', { class: 'preview' }, preview(decode(record.value, record.valueBase64), 'no data')),
  ], () => storedContents(page, topic, record, true)); // Only a read of records decodes a value with its schema.
  row.dataset.version = sequence;
  return row;
}
