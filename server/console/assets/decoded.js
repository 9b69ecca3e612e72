// Shows keys and values that the node has decoded with their schemas, or why it could not.

import { path, urlOf } from './api.js';
import { h } from './dom.js';
import { plural } from './format.js';
import { link } from './page.js';
import { request } from './request.js';
import { decode, preview, viewer } from './value.js';
import { badge, notice } from './widgets.js';

/** @import { Contents, Decoded, RecordsPage } from './types.js' */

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
  return [decoded ? [badge('not decoded', 'warn'), ' '] : [], preview(decode(record[part], record[`${part}Base64`]), absent)].flat();
}

/**
 * Returns what goes above the bytes of an opened record.
 * @param {Partial<Contents>} record
 * @returns {(Node | false | undefined)[]}
 */
export function decodedParts({ keyDecoded, valueDecoded }) {
  const key = keyDecoded?.text ?? '';
  const id = key.startsWith('"') ? String(JSON.parse(key)) : key;
  const story = id !== '' && id.length <= maxStoryId && h('div', { class: 'row links' }, link('story', { id }, 'Story of the decoded key'));
  return [decodedPart('key', keyDecoded), story, decodedPart('value', valueDecoded)];
}

/**
 * @param {string} part
 * @param {Decoded | undefined} decoded
 */
function decodedPart(part, decoded) {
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

/**
 * Returns the decoding of an event of the stream in the page's URL. A read of a stream has only the bytes,
 * and lacks the header that may name their schema.
 * @param {string | undefined} base64 the event's data
 * @param {unknown} offset
 */
export async function decodeEvent(base64, offset) {
  if (!base64) return undefined;
  const parameters = new URLSearchParams(location.search);
  const key = decode(parameters.get('key'), parameters.get('key64') || undefined) ?? '';
  const url = urlOf(path`/topics/${parameters.get('topic') ?? ''}/records`, { offset: String(offset), limit: 1 });
  // A key may be binary, which only the encoding of paths preserves.
  /** @type {RecordsPage} */
  const { records: [record] } = await (await request(`${url}&stream=${path`${key}`.slice(1)}`, {})).json();
  return record?.offset === Number(offset) ? record.valueDecoded : undefined;
}
