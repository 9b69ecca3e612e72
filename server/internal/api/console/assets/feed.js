// A list of a topic's records that loads more on request, searches with progress, and follows new ones.

import { get, path, persist } from './api.js';
import { undecodedNotice } from './decoded.js';
import { h, patch, show } from './dom.js';
import { count, plural } from './format.js';
import { emptyState, progress } from './parts.js';
import { withHeadings } from './record.js';
import { ShownRecords } from './shown.js';
import { button, notice } from './widgets.js';

/** @import { Query } from './api.js' */
/** @import { Page } from './page.js' */
/** @import { RecordsPage, StoredRecord } from './types.js' */

const pageSize = 50;
// The list shows this much of each key and value. A row loads the rest when it is opened.
const clip = 2048;
const tailInterval = 500;
const maxTailRows = 500;

export class Feed {
  #page;
  #route;
  #query;
  #rowOf;
  #empty;
  #isSearch;
  #topic;
  #shown;
  #list = h('div', { class: 'records' });
  #status = h('div');
  #tailStatus = h('div', { class: 'muted' });
  #tail = new AbortController();
  #loading = new AbortController();
  /** The cursors before the first row and after the last one. */
  #newest = '';
  #next = '';
  #scanned = 0;
  #remaining = Infinity;
  #skipped = 0;
  #rowsToKeep = maxTailRows;
  #trimmed = false;
  #problem = h('div');
  #undecoded = h('div');
  #undecodedRecords = 0;
  #hint = h('div');
  /** @param {unknown} error */
  #report = (error) => this.#page.report(error, this.#problem);

  /**
   * @param {Page} page
   * @param {string} topic
   * @param {Query} query
   * @param {(record: StoredRecord) => HTMLElement} rowOf
   * @param {Node} empty is shown if there are no records at all
   * @param {string[]} headings of the cells that rowOf makes
   */
  constructor(page, topic, query, rowOf, empty, headings = ['Time', 'Partition / offset', 'Key', 'Value']) {
    this.#page = page;
    this.#topic = topic;
    this.#shown = new ShownRecords(page, clip);
    this.#route = path`/topics/${topic}/records`;
    this.#query = { ...query, clip };
    this.#rowOf = rowOf;
    this.#isSearch = Boolean(query.text || query.key || query.header || query.field);
    this.#empty = query.offset || query.time || query.partition ? emptyState('There are no messages from this place on.') : empty;
    // A search reports above its matches, where the progress stays in sight.
    const list = withHeadings(headings, this.#list);
    const parts = this.#isSearch ? [this.#status, list] : [list, this.#status];
    this.element = h('div', { class: 'stack tight' }, this.#problem, this.#tailStatus, parts);
    if (this.#isSearch) this.#status.before(this.#undecoded, this.#hint);
    /** It says whether the first read has succeeded. */
    this.loaded = this.#load().then(() => this.#remaining !== Infinity);
  }

  /** @param {(record: StoredRecord) => boolean} isGone */
  remove(isGone) {
    this.#shown.remove(isGone);
  }

  /**
   * @param {StoredRecord[]} records
   * @param {string} revision
   */
  #rowsOf(records, revision) {
    return records.map((record) => {
      let row = this.#rowOf(record);
      /** @param {StoredRecord | undefined} stored */
      const replace = (stored) => {
        const old = row;
        if (stored) old.replaceWith((row = this.#rowOf(stored)));
        else old.remove();
        return row;
      };
      this.#shown.add({ topic: this.#topic, revision, record, row, replace });
      return row;
    });
  }

  /**
   * @param {Query} query
   * @param {AbortSignal} signal
   * @returns {Promise<RecordsPage>}
   */
  async #read(query, signal) {
    /** @type {RecordsPage} */
    const page = await get(this.#route, { ...this.#query, ...query }, signal);
    this.#undecodedRecords += page.undecodedRecords ?? 0;
    if (page.undecoded) patch(this.#undecoded, undecodedNotice(page.undecoded, this.#undecodedRecords));
    if (page.records.length > 0 || this.#list.childElementCount > 0) this.#hint.replaceChildren();
    else if (page.hint) this.#showHint(page.hint, page.revision);
    return page;
  }

  /**
   * @param {string} hint may quote a record
   * @param {string} revision
   */
  #showHint(hint, revision) {
    if (this.#hint.textContent.endsWith(hint)) return;
    const row = notice('warn', 'The field has not matched.', hint);
    show(this.#hint, row);
    this.#shown.addQuote({ topic: this.#topic, revision, row });
  }

  /** Reads until it has another page of records, the topic ends or the user cancels. */
  async #load() {
    this.#rowsToKeep = this.#list.childElementCount + maxTailRows;
    this.#loading = new AbortController();
    const signal = AbortSignal.any([this.#page.signal, this.#loading.signal]);
    try {
      for (let wanted = pageSize; wanted > 0 && this.#remaining > 0; ) {
        this.#showProgress();
        const place = this.#next ? { after: this.#next, offset: '', time: '' } : {};
        const page = await persist(signal, this.#report, () => this.#read({ ...place, limit: wanted }, signal));
        signal.throwIfAborted(); // The tail may have dropped the row that this page continues.
        this.#newest ||= page.start;
        [this.#next, this.#remaining] = [page.next, page.remaining];
        this.#scanned += page.scanned;
        this.#list.append(...this.#rowsOf(page.records, page.revision));
        wanted -= page.records.length;
      }
    } catch (error) {
      if (!signal.aborted) this.#report(error);
    }
    this.#loading.abort();
    this.#showResult();
    if (this.#remaining === 0 && this.#list.childElementCount === 0) this.#page.searchTrimmed('text', 'key', 'header', 'field');
  }

  #showProgress() {
    const total = this.#scanned + this.#remaining;
    const label = Number.isFinite(total) ? `Searched ${count(this.#scanned)} of ${plural(total, 'record')}` : 'Searching';
    const bar = progress(label, Number.isFinite(total) ? this.#scanned / total : undefined, () => this.#loading.abort());
    patch(this.#status, this.#isSearch ? bar : h('span', { class: 'muted' }, 'Loading…'));
  }

  #showResult() {
    const rows = this.#list.childElementCount;
    if (this.#trimmed) {
      show(this.#status, h('p', { class: 'muted', role: 'status' }, `Only the newest ${count(rows)} are shown. Reload the page to reach older ones.`));
      return;
    }
    const more = this.#remaining > 0 && button(this.#isSearch ? 'Continue the search' : 'Load more', () => this.#load());
    if (this.#isSearch) {
      const extent = this.#remaining === Infinity ? 'no records so far' : this.#remaining > 0 ? `${count(this.#scanned)} of ${plural(this.#scanned + this.#remaining, 'record')}` : `all ${plural(this.#scanned, 'record')}`;
      show(this.#status, h('div', { class: 'row', role: 'status' }, `${count(rows)} ${rows === 1 ? 'match' : 'matches'} in ${extent}.`, more));
    } else {
      show(this.#status, more || (rows === 0 && this.#empty));
    }
  }

  /**
   * Adds new records at the top, until it is stopped or an error ends it. It reports whether an error
   * did. The feed must be read backward from the end.
   */
  async follow() {
    this.stopFollowing();
    const signal = AbortSignal.any([this.#page.signal, this.#tail.signal]);
    await this.#page.poll(tailInterval, () => this.#readNewest(signal), signal);
    return !signal.aborted;
  }

  /** Replaces "no messages" once there are some. The feed must be read backward from the end, and not follow. */
  fillIfEmpty() {
    if (this.#isSearch || this.#list.childElementCount > 0) return;
    this.stopFollowing();
    this.#readNewest(AbortSignal.any([this.#page.signal, this.#tail.signal])).catch(() => undefined); // The next call tries again.
  }

  stopFollowing() {
    this.#tail.abort();
    this.#tail = new AbortController();
  }

  /** @param {AbortSignal} signal */
  async #readNewest(signal) {
    if (!this.#newest) return;
    const page = await this.#read({ direction: 'forward', after: this.#newest, limit: 4 * pageSize }, signal);
    let { records } = page;
    this.#newest = page.next;
    // Thousands of rows a second are too many to read, so the tail stays at the end and says what it left out.
    if (!this.#isSearch && page.remaining > maxTailRows) {
      const end = await this.#read({ limit: pageSize }, signal);
      this.#skipped += page.remaining - end.records.length;
      [records, this.#newest] = [[...records, ...end.records.reverse()], end.start];
      show(this.#tailStatus, `The topic grows too fast to show everything: about ${plural(this.#skipped, 'record')} were skipped.`);
    }
    this.#list.prepend(...this.#rowsOf(records, page.revision).reverse());
    if (this.#list.childElementCount > this.#rowsToKeep && records.length > 0) {
      for (const row of [...this.#list.children].slice(this.#rowsToKeep)) row.remove();
      this.#trimmed = true; // Older records would follow a gap.
      this.#loading.abort();
    }
    if (this.#loading.signal.aborted && records.length > 0) this.#showResult();
  }
}
