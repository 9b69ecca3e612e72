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
  page.show(withHeadings(['Time', 'Version', 'Type', 'Data'], list), footer);
  // The newest version in the list, and the topic and history in which it was counted.
  let [version, origin] = [-1, ''];
  /** @param {StreamEvent} event */
  const rowOf = (event) => eventRow(page, topic, event);
  /** @param {Query} query Only an event's record has its data exactly as it is stored. */
  const read = (query) => request(urlOf(route, query), { signal: page.signal, headers: { Prefer: 'records' } });

  /**
   * Adds older events, and returns the stream's version.
   * @param {number | 'end'} from
   */
  async function loadOlder(from) {
    const response = await read({ direction: 'backward', from, limit: pageSize });
    /** @type {StreamEvent[]} */
    const events = await response.json();
    if (from === 'end') origin = originOf(response);
    list.append(...events.map(rowOf));
    offerOlder(Number(events.at(-1)?.sequence ?? 0), Number(response.headers.get('Stream-Start')));
    return Number(response.headers.get('Stream-Version'));
  }

  /** @type {(oldest: number, start: number) => void} */
  function offerOlder(oldest, start) {
    const truncated = start > 0 && h('small', {}, `The events before version ${start} are truncated.`);
    show(footer, oldest > start ? moreButton(() => loadOlder(oldest - 1).then(() => page.report(undefined), page.report)) : truncated);
  }

  /** Replaces the list with the newest events. */
  async function restart() {
    show(list);
    version = -1;
    version = await loadOlder('end').catch((/** @type {unknown} */ error) => {
      if (!(error instanceof Problem && error.kind === 'no-stream')) throw error;
      patch(footer, emptyState('The stream has no events yet. They appear here as soon as they are appended.'));
      return -1;
    });
  }

  /** Adds the new events, and reports whether they continue the list. */
  async function loadNewer() {
    const response = await read({ from: version + 1, limit: maxRows });
    // A truncation or an erasure hides events that the list may have.
    if (Number(list.lastElementChild?.getAttribute('data-version')) < Number(response.headers.get('Stream-Start'))) return false;
    if (originOf(response) !== origin || Number(response.headers.get('Stream-Version')) > version + maxRows) return false;
    for (const event of /** @type {StreamEvent[]} */ (await response.json())) {
      list.prepend(rowOf(event));
      version = Number(event.sequence);
      if (list.childElementCount > maxRows) {
        list.lastElementChild?.remove();
        offerOlder(Number(list.lastElementChild?.getAttribute('data-version')), 0);
      }
    }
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
