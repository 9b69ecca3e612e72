// Shows keys and values that the node has decoded with their schemas, or why it could not.

import { h } from './dom.js';
import { plural } from './format.js';
import { link } from './page.js';
import { decode, preview, viewer } from './value.js';
import { badge, notice } from './widgets.js';

/** @import { Contents } from './types.js' */

export const formatNames = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'JSON Schema' };
const maxStoryId = 1000;

/**
 * Returns the start of a record's key or value, for one line.
 * @param {Contents} record
 * @param {'key' | 'value'} part
 * @param {string} absent what to call null
 */
export function previewOf(record, part, absent) {
  const decoded = record[`${part}Decoded`];
  if (decoded?.text) return preview(decoded.text, absent);
  const id = unknownSchemaOf(record, part);
  const mark = decoded ? badge('not decoded', 'warn') : id > 0 && badge(`unknown schema ${id}`);
  return [mark ? [mark, ' '] : [], preview(decode(record[part], record[`${part}Base64`]), absent)].flat();
}

/**
 * Returns the schema id with which bytes seem to begin although the node has not looked at them, or 0.
 * @param {Contents} record
 * @param {'key' | 'value'} part
 */
function unknownSchemaOf(record, part) {
  const value = decode(record[part], record[`${part}Base64`]);
  const data = typeof value === 'string' ? new TextEncoder().encode(value.slice(0, 20)) : value;
  // Keys of these sizes are usually numbers or UUIDs.
  if (record[`${part}Decoded`] || !data || data.length < 5 || data[0] !== 0 || (part === 'key' && [8, 16].includes(data.length))) return 0;
  return new DataView(data.buffer).getInt32(1);
}

/**
 * Returns what goes above the bytes of an opened record.
 * @param {Contents} record
 * @returns {(Node | false | undefined)[]}
 */
export function decodedParts(record) {
  const key = record.keyDecoded?.text ?? '';
  const id = key.startsWith('"') ? String(JSON.parse(key)) : key;
  const story = id !== '' && id.length <= maxStoryId && h('div', { class: 'row links' }, link('story', { id }, 'Story of the decoded key'));
  return [decodedPart(record, 'key'), story, decodedPart(record, 'value')];
}

/**
 * @param {Contents} record
 * @param {'key' | 'value'} part
 */
function decodedPart(record, part) {
  const [decoded, id] = [record[`${part}Decoded`], unknownSchemaOf(record, part)];
  if (id > 0) return notice('info', `The ${part} begins like one with schema ${id}, which this node does not know.`, 'The node has no schema registry, or its registry lacks that id.');
  if (!decoded) return undefined;
  if (!decoded.text || !decoded.format) return notice('warn', `The ${part} is not decoded.`, decoded.error ?? '');
  return viewer(`Decoded ${part}`, decoded.text, `${formatNames[decoded.format]}, schema ${decoded.schemaId}`);
}

/**
 * Returns the warning of a search that could not look into every record.
 * @param {string} reason
 * @param {number} records how many there are, or 0 if that is unknown
 */
export function undecodedNotice(reason, records = 0) {
  const subject = records ? plural(records, 'record') : 'Some records';
  return notice('warn', `${subject} could not be decoded, so matches may be missing.`, reason);
}
