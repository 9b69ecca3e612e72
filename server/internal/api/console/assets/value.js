// Shows the bytes of a key, a value or a header as what they are: JSON, text or binary data.

import { h, show } from './dom.js';
import { bytes } from './format.js';
import { save } from './parts.js';
import { badge, button } from './widgets.js';

/** @typedef {string | Uint8Array<ArrayBuffer> | null} Value */

// Browsers take seconds to lay out a megabyte, so the rest of a large value appears on request.
const firstCharacters = 20_000;
const firstBytes = 1024;
const maxHighlighted = 100_000;
const maxIndent = 24;

/**
 * Returns a value from the two members that the API has for it.
 * @param {string | null | undefined} text
 * @param {string | undefined} base64
 * @returns {Value}
 */
export function decode(text, base64) {
  return base64 === undefined ? (text ?? null) : Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));
}

/**
 * Avro and Protocol Buffers are often valid UTF-8 by chance, but text does not begin with such a byte.
 * @param {Value} value
 */
function binaryOf(value) {
  if (typeof value !== 'string') return value;
  return value.charCodeAt(0) < 9 ? new TextEncoder().encode(value) : null;
}

/** @param {Uint8Array} data */
function hex(data) {
  return [...data].map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
}

/**
 * Returns the start of a value, for one line.
 * @param {Value} value
 * @param {string} absent what to call null
 */
export function preview(value, absent) {
  const binary = binaryOf(value);
  if (binary) return [badge('binary'), ' ', hex(binary.subarray(0, 240)), binary.length > 240 ? ' …' : ''];
  if (typeof value !== 'string') return absent ? badge(absent, 'warn') : h('span', { class: 'muted' }, '–');
  return value === '' ? badge('empty') : h('bdi', {}, value.slice(0, 240));
}

/**
 * Returns a whole value with its kind and size.
 * @param {string} label
 * @param {string | Uint8Array<ArrayBuffer>} value
 * @param {string} [origin] replaces the kind and size
 */
export function viewer(label, value, origin) {
  const data = typeof value === 'string' ? new TextEncoder().encode(value) : value;
  const text = typeof value === 'string' && !binaryOf(value) ? value : null;
  const json = text !== null && isJSON(text);
  const content = h('pre', { tabindex: 0, class: text === null ? 'hex' : '' });
  const showAll = button('Show all', () => render(true), 'small');

  /** @param {boolean} all */
  function render(all) {
    if (text === null) {
      show(content, hexDump(all ? data : data.subarray(0, firstBytes)));
    } else {
      const shown = all ? text : text.slice(0, firstCharacters);
      show(content, json && shown.length <= maxHighlighted ? highlight(shown) : shown);
    }
    showAll.hidden = all || (text === null ? data.length <= firstBytes : text.length <= firstCharacters);
  }

  render(false);
  const kind = text === null ? 'binary' : json ? 'JSON' : 'text';
  const head = h(
    'div',
    { class: 'row' },
    h('h3', {}, label),
    h('small', { class: 'grow' }, origin ?? `${kind}, ${bytes(data.length)}`),
    showAll,
    button('Save', () => save([data], `${label.toLowerCase()}.${json ? 'json' : text === null ? 'bin' : 'txt'}`), 'small'),
  );
  return h('div', { class: 'stack value', role: 'group', 'aria-label': label }, head, content);
}

/** @param {string} text */
function isJSON(text) {
  try {
    return typeof JSON.parse(text) === 'object';
  } catch {
    return false;
  }
}

/**
 * Indents and colors JSON. It works on the text, since parsing would round large numbers and drop
 * repeated names.
 * @param {string} text
 */
function highlight(text) {
  const tokens = text.match(/"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
  let depth = 0;
  const newLine = () => `\n${'  '.repeat(Math.min(depth, maxIndent))}`;
  return tokens.map((token, i) => {
    if (token === '{' || token === '[') {
      depth++;
      return token + newLine();
    }
    if (token === '}' || token === ']') {
      depth--;
      return newLine() + token;
    }
    if (token === ',') return token + newLine();
    if (token === ':') return ': ';
    return h('span', { class: tokens[i + 1] === ':' ? 'json-name' : token.startsWith('"') ? 'json-string' : 'json-literal' }, token);
  });
}

/** @param {Uint8Array} data */
function hexDump(data) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const line = data.subarray(at, at + 16);
    const text = [...line].map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '.')).join('');
    lines.push(`${at.toString(16).padStart(8, '0')}  ${hex(line).padEnd(47)}  ${text}`);
  }
  return lines.join('\n');
}
