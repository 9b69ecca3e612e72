// One stream: its events, newest first, with new ones as they are appended.

import { path, persist, urlOf } from './api.js';
import { h, patch, show } from './dom.js';
import { shorten } from './format.js';
import { decodedParts, decodeEvent } from './decoded.js';
import { link } from './page.js';
import { emptyState } from './parts.js';
import { contents, expandable, timeCell, withHeadings } from './record.js';
import { Problem, request } from './request.js';
import { decode, preview } from './value.js';
import { badge, moreButton } from './widgets.js';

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

  /**
   * Adds older events, and returns the stream's version.
   * @param {number | 'end'} from
   */
  async function loadOlder(from) {
    const url = urlOf(route, { direction: 'backward', from, limit: pageSize });
    const response = await persist(page.signal, page.report, () => request(url, { signal: page.signal }));
    /** @type {StreamEvent[]} */
    const events = parseExactly(await response.text());
    if (from === 'end') origin = originOf(response);
    list.append(...events.map(eventRow));
    offerOlder(Number(events.at(-1)?.sequence ?? 0), Number(response.headers.get('Stream-Start')));
    return Number(response.headers.get('Stream-Version'));
  }

  /** @type {(oldest: number, start: number) => void} */
  function offerOlder(oldest, start) {
    const truncated = start > 0 && h('small', {}, `The events before version ${start} are truncated.`);
    show(footer, oldest > start ? moreButton(() => loadOlder(oldest - 1).catch(page.report)) : truncated);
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
    const response = await request(urlOf(route, { from: version + 1, limit: maxRows }), { signal: page.signal });
    if (originOf(response) !== origin || Number(response.headers.get('Stream-Version')) > version + maxRows) return false;
    for (const event of parseExactly(await response.text())) {
      list.prepend(eventRow(event));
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
      if (error instanceof Problem && [404, 410].includes(error.status)) version = -1;
      throw error;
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
 * Parses JSON so that JSON.stringify writes its numbers as they were, in browsers that can.
 * @param {string} text
 */
function parseExactly(text) {
  const { rawJSON } = /** @type {{ rawJSON?: (text: string) => unknown }} */ (JSON);
  /** @type {(name: string, value: unknown, context?: { source: string }) => unknown} */
  const keep = (_, value, context) => (rawJSON && context && typeof value === 'number' ? rawJSON(context.source) : value);
  return JSON.parse(text, keep);
}

/** @param {StreamEvent} event */
function eventRow({ data, data_base64: valueBase64, ...attributes }) {
  /** @param {unknown} value */
  const textOf = (value) => (typeof value === 'string' ? value : JSON.stringify(value));
  const value = data === undefined ? null : textOf(data);
  const headers = Object.entries(attributes).map(([name, attribute]) => ({ name, value: textOf(attribute) }));
  const row = expandable([
    timeCell(attributes.time),
    h('span', { class: 'position' }, `version ${attributes.sequence}`),
    h('span', { class: 'key' }, shorten(attributes.type ?? '')),
    h('span', { class: 'preview' }, preview(decode(value, valueBase64), 'no data')),
  ], async () => [
    ...decodedParts({ valueDecoded: await decodeEvent(valueBase64, attributes.offset) }),
    ...contents({ value: value ?? '', valueBase64, headers }),
  ]);
  row.dataset.version = attributes.sequence;
  return row;
}
