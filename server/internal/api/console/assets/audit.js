// The audit log, which is a topic of JSON records.

import { get, path } from './api.js';
import { h, show } from './dom.js';
import { Feed } from './feed.js';
import { count, shorten } from './format.js';
import { href, navigate } from './page.js';
import { emptyState } from './parts.js';
import { expandable, recordRow, storedContents, timeCell } from './record.js';
import { Problem } from './request.js';
import { badge, field, form, select } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { StoredRecord } from './types.js' */

/**
 * @typedef {{ principal?: string, via?: string, operation?: string, resourceType?: string, resourceName?: string, allowed: boolean,
 *   error?: string, count?: number, details?: Record<string, unknown> }} Entry
 */

const topic = '__audit_log';

/** @type {[via: RegExp, action: string][]} An entry has the permission that a change needed, which is a misleading name for these. */
const actions = [
  [/^POST .*\/subjects\/.*\/versions\/?$/, 'Register a schema in Subject'],
  [/^DELETE .*\/subjects\/.*\/versions\//, 'Delete a version of Subject'],
  [/^DELETE .*\/subjects\//, 'Delete Subject'],
  [/\/schema-registry\/config/, 'Change the compatibility of'],
  [/\/schema-registry\/mode/, 'Change the mode of'],
  [/^DeleteRecords$/, 'Delete records of Topic'],
  [/^DELETE .*\/records\//, 'Erase a record of Topic'],
  [/\/offsets$|^AlterShareGroupOffsets$/, 'Reset offsets of Group'],
  [/^OffsetDelete$|^DeleteShareGroupOffsets$/, 'Delete offsets of Group'],
  [/^DELETE .*\/messages\//, 'Cancel a message of Queue'],
  [/\/queues\/.*\/redrive$/, 'Redrive Queue'],
  [/\/queues\/.*\/reset$/, 'Reset Queue'],
  [/^ElectLeaders$/, 'Elect a leader for Topic'],
  [/^WriteTxnMarkers$/, 'End a transaction in Topic'],
];

/**
 * Says what a user has done, or for a denial which permission was missing.
 * @param {Entry} entry
 * @returns {[action: string, subject: string]}
 */
function wordsOf({ via = '', operation, resourceType, resourceName = '', allowed, details = {} }) {
  const action = allowed && actions.find(([pattern]) => pattern.test(via))?.[1];
  if (action) return [action, via.includes('/schema-registry/') ? String(details.subject || (resourceType === 'Cluster' ? 'the registry' : resourceName)) : resourceName];
  if (details.credential) return [details.action === 'Delete' ? 'Delete User' : 'Set the password of User', `${resourceName} (${details.credential})`];
  if (details.stream !== undefined) return [`${details.erase ? 'Erase' : 'Truncate'} Stream`, `${details.stream} in ${resourceName}`];
  // Many different changes are an Alter of the cluster, and only their request tells them apart.
  return [`${operation} ${resourceType}`, resourceType === 'Cluster' ? `(${via})` : resourceName];
}

/** @param {Page} page */
export function auditTab(page) {
  if (!page.viewer.authentication) return emptyState('Only a node with authentication keeps an audit log. Without it, changes from here are in the output of the node.');
  if (!page.viewer.readsAuditLog) return emptyState('The audit log needs an ACL of its own. An administrator grants that with:', `stela acl allow USER read --topic ${topic}`);
  const text = h('input', { type: 'search', value: page.parameter('text'), maxlength: 1000, placeholder: 'A user, a topic or an address' });
  const kind = select([['', 'Changes and denials'], ['0', 'Changes'], ['1', 'Denials']], page.parameter('partition'));
  const search = () => navigate(href('access', { tab: 'audit', text: text.value, partition: kind.value }));
  kind.onchange = search;
  const [content, empty] = [h('div'), emptyState('Nothing has been recorded yet.')];
  // The topic is created with its first record.
  const found = new AbortController();
  page.poll(3000, async () => {
    try {
      await get(path`/topics/${topic}`, {}, page.signal);
    } catch (error) {
      if (!(error instanceof Problem && error.status === 404)) throw error;
      show(content, empty);
      return;
    }
    found.abort();
    const query = { text: page.parameter('text'), partition: page.parameter('partition'), direction: 'backward' };
    const feed = new Feed(page, topic, query, (record) => entryRow(page, record), empty, ['Time', 'Outcome', 'User', 'Action']);
    void feed.follow();
    show(content, feed.element);
  }, AbortSignal.any([page.signal, found.signal]));
  return [form('card toolbar', search, field('Text', text), field('Show', kind), h('button', {}, 'Search')), content];
}

/**
 * Returns the members of an entry that precede its details, which may be clipped.
 * @param {StoredRecord} record
 * @returns {Entry | undefined}
 */
function parseEntry({ value, clippedFrom }) {
  try {
    return JSON.parse(clippedFrom ? `${value?.split(',"details":')[0]}}` : (value ?? ''));
  } catch {
    return undefined;
  }
}

/**
 * @param {Page} page
 * @param {StoredRecord} record
 */
function entryRow(page, record) {
  const entry = parseEntry(record);
  if (!entry?.operation) return recordRow(page, topic, record);
  const outcome = !entry.allowed ? badge('denied', 'bad') : entry.error ? badge('failed', 'warn') : badge('changed', 'good');
  const [action, subject] = wordsOf(entry);
  const repeats = (entry.count ?? 1) > 1 ? ` (${count(entry.count ?? 1)} times)` : '';
  return expandable([
    timeCell(record.time),
    h('span', { class: 'position' }, outcome),
    h('span', { class: 'key' }, h('bdi', {}, shorten(entry.principal ?? ''))),
    h('span', { class: 'preview' }, `${action} `, h('bdi', {}, shorten(subject)), repeats),
  ], () => storedContents(page, topic, record));
}
