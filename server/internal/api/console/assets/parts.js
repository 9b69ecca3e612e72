// The parts that several views of the console share.

import { h, patch } from './dom.js';
import { count } from './format.js';
import { href } from './page.js';
import { button, table } from './widgets.js';

/** @import { Query } from './api.js' */
/** @import { Child } from './dom.js' */
/** @import { Page } from './page.js' */
/** @import { Column } from './widgets.js' */

const rowsPerStep = 100;

/**
 * Returns a table that is sorted as the URL says, and shows more rows on request.
 * @template Row
 * @param {Page} page
 * @param {Column<Row>[]} columns
 * @param {{ empty?: Node, search?: { label: string, textOf: (row: Row) => string } }} options
 */
export function listing(page, columns, { empty, search }) {
  const content = h('div', { class: 'stack tight' });
  const input = h('input', { type: 'search', class: 'filter', placeholder: search?.label, 'aria-label': search?.label, value: page.parameter('q') });
  /** @type {Row[]} */
  let all = [];
  let limit = rowsPerStep;

  input.oninput = () => {
    page.remember('q', input.value.slice(0, 1000));
    render();
  };

  /** @param {Column<Row>} column */
  function head(column) {
    if (!column.sort) return { content: column.title };
    const [up, down, sort] = [column.title, `-${column.title}`, page.parameter('sort')];
    const next = sort === up || (sort !== down && column.numeric) ? down : up;
    const order = sort === up ? 'ascending' : sort === down ? 'descending' : undefined;
    const onclick = () => {
      page.remember('sort', next);
      render();
    };
    return { content: button(column.title, onclick), order };
  }

  function selectRows() {
    const wanted = input.value.trim().toLowerCase();
    const rows = all.filter((row) => !search || search.textOf(row).toLowerCase().includes(wanted));
    const sort = page.parameter('sort');
    const keyOf = columns.find((column) => column.title === sort.replace(/^-/, ''))?.sort;
    const sign = sort.startsWith('-') ? -1 : 1;
    return keyOf ? rows.sort((a, b) => sign * (Number(keyOf(a) > keyOf(b)) - Number(keyOf(a) < keyOf(b)))) : rows;
  }

  function render() {
    const rows = selectRows();
    input.hidden = all.length === 0;
    if (rows.length === 0) {
      patch(content, all.length > 0 ? emptyState('Nothing matches the filter.') : empty?.cloneNode(true)); // patch would change the original.
      return;
    }
    const showMore = () => {
      limit += 4 * rowsPerStep;
      render();
    };
    const more = h('div', { class: 'row muted' }, button('Show more', showMore), `${count(limit)} of ${count(rows.length)}`);
    patch(content, table(columns, rows.slice(0, limit), head), rows.length > limit && more);
  }

  return {
    element: h('div', { class: 'stack tight' }, search && input, content),
    /** @param {Row[]} rows */
    update(rows) {
      all = rows;
      render();
    },
  };
}

/**
 * @param {string} text
 * @param {string} [command] gets the user started
 * @param {Child} [more]
 */
export function emptyState(text, command, more) {
  return h('div', { class: 'card empty' }, h('p', {}, text), command && h('pre', {}, command), more);
}

/**
 * Returns commands of which a click selects one.
 * @param {string[]} commands
 */
export function commandList(commands) {
  // A browser would otherwise break a line between the dashes of a flag.
  const wordsOf = (/** @type {string} */ command) => command.split(/(--[a-z]{2,12}\b)/).map((part, i) => (i % 2 ? h('span', {}, part) : part));
  return commands.length > 0 && h('div', { class: 'commands' }, commands.map((command) => h('pre', {}, wordsOf(command))));
}

/** @param {...[label: string, value: Child]} figures */
export function figures(...figures) {
  return h('dl', { class: 'figures' }, figures.map(([label, value]) => h('div', { class: 'card' }, h('dt', {}, label), h('dd', {}, value))));
}

/**
 * Returns links to the tabs of a view. Each tab's parameter is its title in lower case.
 * @param {string} view
 * @param {Query} query
 * @param {string[]} titles
 * @param {string} current
 */
export function tabs(view, query, titles, current) {
  return h('nav', { class: 'tabs', 'aria-label': 'Tabs' }, titles.map((title) => {
    const tab = title.toLowerCase().replace(/ .*/, '');
    return h('a', { href: href(view, { ...query, tab }), 'aria-current': tab === current && 'page' }, title);
  }));
}

/**
 * @param {string} label
 * @param {number | undefined} done from 0 to 1
 * @param {() => void} cancel
 */
export function progress(label, done, cancel) {
  const bar = h('progress', { value: done, 'aria-label': 'Progress' });
  return h('div', { class: 'card row' }, h('div', { class: 'grow' }, h('div', {}, label), bar), button('Cancel', cancel));
}

/**
 * Hands data to the browser as a download.
 * @param {BlobPart[]} parts
 * @param {string} name
 */
export function save(parts, name) {
  const url = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }));
  h('a', { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
