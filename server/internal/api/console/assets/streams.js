// The streams of an event store.

import { get, path, urlOf } from './api.js';
import { h, patch, show } from './dom.js';
import { count } from './format.js';
import { href, link, navigate } from './page.js';
import { emptyState } from './parts.js';
import { Problem, request } from './request.js';
import { storyForm } from './story.js';
import { listTopics } from './topics.js';
import { button, field, form, section, select, table } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { Stream } from './types.js' */

/** @param {Page} page */
export async function streamsView(page) {
  page.setTitle('Streams');
  const content = h('div', { class: 'stack tight' });
  page.show(storyForm(''), section('Streams of a topic', content));
  const stores = (await listTopics(page)).filter((topic) => topic.eventStore).map((topic) => topic.name);
  const topic = page.parameter('topic') || stores[0];
  if (!topic) {
    show(content, emptyState('In an event store, the records of each key form a stream. Create one:', `stela topic create ledger -c eventstore.enable=true${page.connectionFlags}`));
    return;
  }
  const choice = select(stores, topic);
  const prefix = h('input', { value: page.parameter('prefix'), maxlength: 1000, autocapitalize: 'none', spellcheck: 'false' });
  const search = () => navigate(href('streams', { topic: choice.value, prefix: prefix.value }));
  choice.onchange = search;
  const list = h('div', { class: 'stack tight' });
  show(content, form('card toolbar', search, field('Topic', choice), field('Key starts with', prefix), h('button', {}, 'List')), list);

  const command = `stela stream append ${topic} order-1 --type order.placed --data '{"total":12900}'`;
  let pages = 0;
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    /** @type {Stream[]} */
    const streams = [];
    const exact = await findStream(topic, page.parameter('prefix'), signal);
    if (exact) streams.push(exact);
    let [after, wanted] = ['', pages];
    do {
      /** @type {{ streams: Stream[], next?: string }} */
      const found = await get(path`/topics/${topic}/streams`, { prefix: page.parameter('prefix'), after }, signal);
      streams.push(...found.streams.filter((s) => s.keyBase64 || s.key !== exact?.key));
      after = found.next ?? '';
    } while (after && --wanted > 0);
    if (streams.length === 0 && page.searchTrimmed('prefix')) return;
    const none = page.parameter('prefix') ? emptyState('No key starts with this.') : emptyState('The topic has no streams. Append an event:', command);
    patch(list, streams.length === 0 ? none : table([
      { title: 'Key', cell: (s) => link('stream', s.keyBase64 ? { topic, key64: s.keyBase64 } : { topic, key: s.key }, s.key) },
      { title: 'Version', numeric: true, cell: (s) => count(s.version) },
      { title: '', numeric: true, cell: (s) => !s.keyBase64 && s.key !== '' && link('story', { id: s.key }, 'Story') },
    ], streams), after && h('div', {}, button('Load more', loadMore)));
  };
  let polling = new AbortController();
  function loadMore() {
    pages++;
    polling.abort();
    polling = new AbortController();
    const signal = AbortSignal.any([page.signal, polling.signal]);
    page.poll(5000, () => refresh(signal), signal);
  }
  loadMore();
}

/**
 * Returns the stream with exactly this key. A list is ordered by partition, and may have it on any page.
 * @param {string} topic
 * @param {string} key
 * @param {AbortSignal} signal
 * @returns {Promise<Stream | undefined>}
 */
async function findStream(topic, key, signal) {
  if (key === '') return undefined;
  try {
    const url = urlOf(path`/topics/${topic}/streams/${key}`, { direction: 'backward', from: 'end', limit: 1 });
    const { headers } = await request(url, { method: 'HEAD', signal });
    return { key, version: Number(headers.get('Stream-Version')) };
  } catch (error) {
    // The list explains what is wrong with the topic or the key.
    if (error instanceof Problem) return undefined;
    throw error;
  }
}
