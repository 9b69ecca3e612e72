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

const topic = '__audit_log';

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
  get(path`/topics/${topic}`, {}, page.signal).then(
    () => {
      const feed = new Feed(page, topic, { text: text.value, partition: kind.value, direction: 'backward' }, (record) => entryRow(page, record), empty, ['Time', 'Outcome', 'User', 'Action']);
      void feed.follow();
      show(content, feed.element);
    },
    (error) => (error instanceof Problem && error.status === 404 ? show(content, empty) : page.report(error)),
  );
  return [form('card toolbar', search, field('Text', text), field('Show', kind), h('button', {}, 'Search')), content];
}

/**
 * Returns the members of an entry that precede its details, which may be clipped.
 * @param {StoredRecord} record
 * @returns {{ principal?: string, via?: string, operation?: string, resourceType?: string, resourceName?: string, allowed: boolean, error?: string, count?: number } | undefined}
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
  // Committing offsets needs Read, which would be a misleading name for a reset.
  const action = entry.via?.endsWith('/offsets') ? 'Reset offsets of' : entry.operation;
  // Many different changes are an Alter of the cluster, and only their request tells them apart.
  const subject = entry.resourceType === 'Cluster' ? `(${entry.via})` : entry.resourceName;
  const repeats = (entry.count ?? 1) > 1 ? ` (${count(entry.count ?? 1)} times)` : '';
  return expandable([
    timeCell(record.time),
    h('span', { class: 'position' }, outcome),
    h('span', { class: 'key' }, h('bdi', {}, shorten(entry.principal ?? ''))),
    h('span', { class: 'preview' }, `${action} ${entry.resourceType} `, h('bdi', {}, shorten(subject ?? '')), repeats),
  ], () => storedContents(page, topic, record));
}
