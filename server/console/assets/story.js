// The story of one key or correlation id across all topics, as a timeline with causes.

import { get, persist } from './api.js';
import { previewOf } from './decoded.js';
import { h, patch, show } from './dom.js';
import { count, duration, localTime, plural, shorten } from './format.js';
import { href, link, navigate } from './page.js';
import { emptyState, progress } from './parts.js';
import { absenceOf, expandable, headerOf, storedContents, transactionBadge } from './record.js';
import { ShownRecords } from './shown.js';
import { button, field, form, notice } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { StoryPage, StoryRecord } from './types.js' */

/**
 * @typedef {object} Step
 * @property {StoryRecord} record
 * @property {number} at
 * @property {string} title
 * @property {HTMLDetailsElement} row
 * @property {Step} [cause]
 */

const stepsPerSearch = 300;
const clip = 512;

/** @param {string} id */
export function storyForm(id) {
  const input = h('input', { type: 'search', value: id, required: true, maxlength: 1000, placeholder: 'For example the id of an order', autocapitalize: 'none', spellcheck: 'false' });
  const submit = () => navigate(href('story', { id: input.value }));
  return form('card toolbar wide', submit, field('Follow a key or correlation id across all topics', input), h('button', { class: 'primary' }, 'Show story'));
}

/** @param {Page} page */
export function storyView(page) {
  const id = page.parameter('id');
  page.setTitle(id ? `Story of ${id}` : 'Story', { parent: link('streams', {}, 'Streams') });
  const [status, timeline] = [h('div'), h('ol', { class: 'timeline' })];
  page.show(storyForm(id), status, timeline);
  /** @type {Step[]} */
  const steps = [];
  /** @type {StoryPage | undefined} */
  let last;
  let scanned = 0;
  const shown = new ShownRecords(page, clip);

  /**
   * Adds a step, which is replaced if its record is erased.
   * @param {StoryRecord} record
   */
  function add(record) {
    const { topic, revision } = record;
    const step = stepOf(page, record);
    steps.push(step);
    shown.add({ topic, revision, record, row: step.row, replace(stored) {
      if (stored) Object.assign(step, stepOf(page, { ...stored, topic, revision }));
      else steps.splice(steps.indexOf(step), 1);
      show(timeline, draw(order(steps)));
      return step.row;
    } });
  }

  async function search() {
    const cancel = new AbortController();
    const signal = AbortSignal.any([page.signal, cancel.signal]);
    try {
      for (const enough = steps.length + stepsPerSearch; (!last || last.next) && steps.length < enough; ) {
        const done = last?.topics ? 1 - last.topicsLeft / last.topics : undefined;
        patch(status, progress(`Searched ${plural(scanned, 'record')}`, done, () => cancel.abort()));
        const query = { id, after: last?.next, clip };
        /** @type {StoryPage} */
        const found = await persist(signal, page.report, () => get('/story', query, signal));
        [last, scanned] = [found, scanned + found.scanned];
        found.records.forEach(add);
        if (found.records.length > 0) show(timeline, draw(order(steps)));
      }
    } catch (error) {
      if (!signal.aborted) page.report(error);
    }
    show(status, result());
    if (last && !last.next && steps.length === 0) page.searchTrimmed('id');
  }

  function result() {
    if (!last || last.next) return h('div', { class: 'row' }, `${plural(steps.length, 'record')} so far.`, button('Continue the search', search));
    if (steps.length === 0) return emptyState(`No record in the ${plural(last.topics, 'topic')} that you may read has this key or correlation id.`);
    const times = steps.map((step) => step.at).filter(Boolean);
    const span = times.length > 1 ? `, over ${duration(Math.max(...times) - Math.min(...times))}` : '';
    const summary = `${plural(steps.length, 'record')} in ${plural(new Set(steps.map((step) => step.record.topic)).size, 'topic')}${span}.`;
    if (last.partial) return notice('warn', summary, 'This key has more correlation ids than a story follows. Open one of them for its whole story.');
    return h('p', { role: 'status' }, summary);
  }

  if (id) void search();
}

/**
 * @param {Page} page
 * @param {StoryRecord} record
 * @returns {Step}
 */
function stepOf(page, record) {
  const title = shorten(headerOf(record, /^ce[-_]type$/) || `record ${record.partition} / ${count(record.offset)}`, 80);
  const summary = [
    h('b', {}, title),
    h('span', { class: 'topic' }, shorten(record.topic, 60)),
    h('span', { class: 'preview' }, transactionBadge(record), previewOf(record, 'value', absenceOf(record))),
  ];
  return { record, title, at: Date.parse(record.time ?? '') || 0, row: expandable(summary, () => storedContents(page, record.topic, record)) };
}

/**
 * Sorts steps by time, but never before their cause or an earlier record of their partition. The
 * clocks of the writers may disagree, and those two are facts.
 * @param {Step[]} steps
 */
function order(steps) {
  const byId = new Map(steps.map((step) => [headerOf(step.record, /^(ce|message|event)[-_]?id$/i), step]));
  byId.delete('');
  /** @type {Map<Step, Step | undefined>} */
  const previous = new Map();
  for (const partition of Map.groupBy(steps, ({ record }) => `${record.topic} ${record.partition}`).values()) {
    partition.sort((a, b) => a.record.offset - b.record.offset).forEach((step, i) => previous.set(step, partition[i - 1]));
  }
  /** @type {Step[]} */
  const ordered = [];
  const seen = new Set();
  /** @param {Step | undefined} step */
  function place(step) {
    if (!step || seen.has(step)) return;
    seen.add(step);
    const cause = byId.get(headerOf(step.record, /causation[-_.]?id$/i));
    step.cause = cause === step ? undefined : cause;
    place(previous.get(step));
    place(step.cause);
    ordered.push(step);
  }
  steps.toSorted((a, b) => a.at - b.at).forEach(place);
  return ordered;
}

/** @param {Step[]} steps */
function draw(steps) {
  const topics = [...new Set(steps.map((step) => step.record.topic))];
  const start = steps[0]?.at ?? 0;
  return steps.map(({ record, at, row, cause }, i) => {
    const since = `${at < start ? '−' : '+'}${duration(Math.abs(at - start))}`;
    const showCause = () => cause?.row.querySelector('summary')?.focus(/** @type {FocusOptions} */ ({ focusVisible: true }));
    return h(
      'li',
      { class: `color-${topics.indexOf(record.topic) % 5}` },
      h('time', { title: record.time }, !record.time ? '' : i === 0 ? localTime(record.time) : since),
      h('div', { class: 'card' }, row, cause && h('button', { class: 'cause', onclick: showCause }, `caused by ${cause.title}, ${duration(Math.max(0, at - cause.at))} earlier`)),
    );
  });
}
