// The story of one key or correlation id across all topics, as a timeline with causes that grows while it is open.

import { get, path } from './api.js';
import { Causes } from './causes.js';
import { positionOf } from './checkpoints.js';
import { previewOf } from './decoded.js';
import { Discovery } from './discovery.js';
import { h, patch } from './dom.js';
import { hasEffects, inWords, parseEffects, pendingOf } from './effects.js';
import { count, duration, localTime, plural, shorten } from './format.js';
import { href, link, navigate } from './page.js';
import { emptyState, progress } from './parts.js';
import { absenceOf, expandable, headerOf, storedContents, transactionBadge } from './record.js';
import { Problem, sleep } from './request.js';
import { ShownRecords } from './shown.js';
import { ending, troublesOf } from './waiting.js';
import { badge, button, field, form, notice } from './widgets.js';

/** @import { Effects } from './effects.js' */
/** @import { Page } from './page.js' */
/** @import { QueueSummary, RecordsPage, StoryPage, StoryRecord } from './types.js' */
/** @import { Situation } from './waiting.js' */

/**
 * @typedef {object} Step
 * @property {StoryRecord} record
 * @property {number} at
 * @property {string} title
 * @property {Effects} [effects]
 * @property {HTMLDetailsElement} row
 * @property {HTMLElement} item of the timeline, around the row
 * @property {Step} [cause]
 */

const stepsPerSearch = 300;
const clip = 2048;
const interval = 1000;
const maxOtherEffects = 10;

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
  page.show(storyForm(id));
  if (id) new Story(page, id).start();
}

class Story {
  #page;
  #id;
  #status = h('div');
  #timeline = h('ol', { class: 'timeline' });
  #ending = h('div');
  /** @type {Map<string, Step>} by the positions of their records, which the node may return twice */
  #steps = new Map();
  #shown;
  /** @type {StoryPage | undefined} */
  #last;
  #scanned = 0;
  /** The story stands still at this number of steps, until the user continues it. */
  #enough = stepsPerSearch;
  #isCancelled = false;
  /** @type {Situation | undefined} */
  #situation;
  /** @type {Map<string, string>} Where each search of #followOtherStreams continues. */
  #cursors = new Map();

  /**
   * @param {Page} page
   * @param {string} id
   */
  constructor(page, id) {
    this.#page = page;
    this.#id = id;
    this.#shown = new ShownRecords(page, clip);
  }

  start() {
    const discovery = new Discovery(this.#page.signal, () => true);
    const causes = new Causes(discovery, this.#page.signal);
    this.#page.body.append(this.#status, this.#timeline, this.#ending);
    this.#draw();
    // Each poll makes one request for the story, so that a long search does not look like a node that hangs.
    this.#page.poll(interval / 20, async () => {
      const hasMore = !this.#isPaused && await this.#read();
      if (!hasMore) await sleep(interval, this.#page.signal);
    });
    this.#page.poll(2 * interval, async () => {
      const survey = await discovery.survey();
      const allowed = await Promise.all(survey.services.map((service) => !service.topic || discovery.mayRead(service.topic)));
      const services = survey.services.filter((_, i) => allowed[i]);
      const troubles = await causes.explain(troublesOf([...this.#steps.values()], services));
      /** @type {{ queues: QueueSummary[] }} */
      const { queues } = services.length > 0 ? await get('/queues', {}, this.#page.signal) : { queues: [] };
      this.#situation = { ...survey, services, troubles, queues };
      this.#draw();
    });
  }

  get #isPaused() {
    return this.#steps.size >= this.#enough;
  }

  /** Reads one page, and reports whether the next one should follow at once. */
  async #read() {
    const query = { id: this.#id, follow: this.#isCancelled ? 'new' : 'all', after: this.#last?.next, clip };
    /** @type {StoryPage} */
    let found;
    try {
      found = await get('/story', query, this.#page.signal);
    } catch (error) {
      // A node forgets its long cursors when it restarts, and a recovery invalidates all.
      if (!(this.#last && error instanceof Problem && ['invalid-cursor', 'lost-history'].includes(error.kind))) throw error;
      this.#last = undefined;
      return true;
    }
    await this.#add(found.records);
    await this.#followOtherStreams();
    if (found.follow.searched && !this.#last?.follow.searched && this.#steps.size === 0) this.#page.searchTrimmed('id');
    [this.#last, this.#scanned] = [found, this.#scanned + found.scanned];
    this.#draw();
    return (!found.follow.searched && !this.#isCancelled) || (found.follow.topicsBehind > 0 && found.records.length > 0);
  }

  /** A call or timer in another stream may end in a conversation that is no part of this story. */
  async #followOtherStreams() {
    const others = pendingOf([...this.#steps.values()]).filter(({ record }) => record.key && record.key !== this.#id);
    for (const { record, start } of others.slice(0, maxOtherEffects)) {
      const { topic, partition, offset, key } = record;
      const search = `${positionOf(record)} ${start.key}`;
      const after = this.#cursors.get(search);
      /** @type {RecordsPage} */
      const { records, revision, next } = await get(path`/topics/${topic}/records`, { partition, key, text: start.key, clip, ...(after ? { after } : { offset }) }, this.#page.signal);
      await this.#add(records.map((each) => ({ ...each, topic, revision })).filter(hasEffects));
      this.#cursors.set(search, next);
    }
  }

  /** @param {StoryRecord[]} records */
  async #add(records) {
    const fresh = records.filter((record) => !this.#steps.has(positionOf(record)));
    const values = await Promise.all(fresh.map((record) => this.#valueOf(record)));
    fresh.forEach((record, i) => {
      const { topic, revision } = record;
      const position = positionOf(record);
      if (this.#steps.has(position)) return;
      const step = stepOf(this.#page, record, values[i]);
      this.#steps.set(position, step);
      this.#shown.add({ topic, revision, record, row: step.row, replace: (stored) => {
        if (stored) Object.assign(step, stepOf(this.#page, { ...stored, topic, revision }, stored.value));
        else this.#steps.delete(position);
        this.#draw();
        return step.row;
      } });
    });
    if (fresh.length > 0) this.#draw();
  }

  /**
   * Returns the whole value of a record with effects, because a part of it is no JSON.
   * @param {StoryRecord} record
   */
  async #valueOf(record) {
    if (!record.clippedFrom || !hasEffects(record)) return record.value;
    const { topic, partition, offset } = record;
    /** @type {RecordsPage} */
    const { records: [whole] } = await get(path`/topics/${topic}/records`, { partition, offset, limit: 1 }, this.#page.signal);
    return whole?.offset === offset ? whole.value : null;
  }

  #draw() {
    const steps = order([...this.#steps.values()]);
    drawTimeline(this.#timeline, steps);
    patch(this.#status, this.#summary(steps));
    const last = this.#isPaused ? undefined : this.#last;
    // The start of a stream does not tell what is pending at its end.
    patch(this.#ending, last?.follow.hasStreams && ending(steps, this.#situation, last));
  }

  /** @param {Step[]} steps */
  #summary(steps) {
    const last = this.#last;
    if (this.#isPaused || (this.#isCancelled && !last?.follow.searched)) {
      const resume = () => {
        [this.#enough, this.#isCancelled] = [steps.length + stepsPerSearch, false];
        this.#draw();
      };
      return h('div', { class: 'row' }, `${plural(steps.length, 'record')} so far.`, button('Continue the search', resume));
    }
    if (!last?.follow.searched) {
      return progress(`Searched ${plural(this.#scanned, 'record')}`, last?.topics ? 1 - last.topicsLeft / last.topics : undefined, () => {
        this.#isCancelled = true;
        this.#draw();
      });
    }
    if (steps.length === 0) return emptyState(`No record in the ${plural(last.topics, 'topic')} that you may read has this key or correlation id.`);
    const times = steps.map((step) => step.at).filter(Boolean);
    const span = times.length > 1 ? `, over ${duration(Math.max(...times) - Math.min(...times))}` : '';
    const summary = `${plural(steps.length, 'record')} in ${plural(new Set(steps.map((step) => step.record.topic)).size, 'topic')}${span}.`;
    const { topicsBehind, topicsUnfollowed } = last.follow;
    const gaps = [
      last.partial && 'This key has more correlation ids than a story follows. Open one of them for its whole story. ',
      topicsBehind > 0 && `The newest records of ${plural(topicsBehind, 'busy topic')} are not searched yet. `,
      topicsUnfollowed > 0 && `New records of ${plural(topicsUnfollowed, 'topic')} appear only after a reload, because a story follows at most 2,000 partitions.`,
    ];
    return gaps.some(Boolean) ? notice('warn', summary, gaps) : h('p', { role: 'status' }, summary, ' ', badge('live', 'good'));
  }
}

/**
 * @param {Page} page
 * @param {StoryRecord} record
 * @param {string | null | undefined} value is not clipped if the record has effects
 * @returns {Step}
 */
function stepOf(page, record, value) {
  const effects = hasEffects(record) && value ? parseEffects(value) : undefined;
  const words = effects && inWords(record, effects);
  const title = shorten(words?.title ?? (headerOf(record, /^ce[-_]type$/) || `record ${record.partition} / ${count(record.offset)}`), 80);
  const summary = [
    h('b', { class: words && 'effect' }, title),
    h('span', { class: 'topic' }, shorten(record.topic, 60)),
    h('span', { class: words ? 'preview effect' : 'preview' }, transactionBadge(record), words ? h('bdi', {}, shorten(words.detail, 600)) : previewOf(record, 'value', absenceOf(record))),
  ];
  const row = expandable(summary, () => storedContents(page, record.topic, record));
  return { record, title, effects, at: Date.parse(record.time ?? '') || 0, row, item: h('li', {}, h('time'), h('div', { class: 'card' }, row, h('div'))) };
}

/**
 * Sorts steps by time, but never before their cause or an earlier record of their partition. The
 * clocks of the writers may disagree, and those two are facts.
 * @param {Step[]} steps
 */
function order(steps) {
  const byId = new Map(steps.map((step) => [headerOf(step.record, /^(ce|message|event)[-_]?id$/i), step]));
  // The decision on a response or on a due timer names the key of the call or timer as its cause.
  for (const step of steps) for (const { op, key } of step.effects?.changes ?? []) if (op === 'start') byId.set(key, step);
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

/**
 * Leaves the rows that are in their place alone, so that a new step disturbs neither the focus nor a selection.
 * @param {HTMLElement} timeline
 * @param {Step[]} steps
 */
function drawTimeline(timeline, steps) {
  const items = new Set(/** @type {Element[]} */ (steps.map((step) => step.item)));
  for (const item of [...timeline.children]) if (!items.has(item)) item.remove();
  const topics = [...new Set(steps.map((step) => step.record.topic))];
  const start = steps[0]?.at ?? 0;
  steps.forEach(({ record, at, row, item, cause }, i) => {
    if (timeline.children[i] !== item) timeline.insertBefore(item, timeline.children[i] ?? null);
    item.className = `color-${topics.indexOf(record.topic) % 5}`;
    const [time, below] = /** @type {[HTMLElement, HTMLElement]} */ ([item.firstChild, row.nextSibling]);
    time.title = record.time ?? '';
    patch(time, !record.time ? '' : i === 0 ? localTime(record.time) : `${at < start ? '−' : '+'}${duration(Math.abs(at - start))}`);
    const showCause = () => cause?.row.querySelector('summary')?.focus(/** @type {FocusOptions} */ ({ focusVisible: true }));
    patch(below, cause && h('button', { class: 'cause', onclick: showCause }, `caused by ${cause.title}, ${duration(Math.max(0, at - cause.at))} earlier`));
  });
}
