// The small parts that all pages are made of.

import { h, show } from './dom.js';
import { shorten } from './format.js';
import { Problem } from './request.js';

/** @import { Child } from './dom.js' */
/** @typedef {'good' | 'warn' | 'bad' | 'info' | 'plain'} Tone */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {(row: Row) => string | number} [sort] makes the column sortable
 * @property {boolean} [numeric]
 * @property {boolean} [minor] hides the column on a phone
 * @property {boolean} [wide] gives the cell a line of its own on a phone
 */

/**
 * @template Row
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {(column: Column<Row>) => { content: Child, order?: string }} head
 */
export function table(columns, rows, head = (column) => ({ content: column.title })) {
  /** @param {Column<Row>} column */
  const classOf = (column) => `${column.numeric ? 'numeric' : ''} ${column.minor ? 'minor' : ''} ${column.wide ? 'wide' : ''}`;
  const heads = columns.map((column) => {
    const { content, order } = head(column);
    return h('th', { scope: 'col', class: classOf(column), 'aria-sort': order }, content);
  });
  const lines = rows.map((row) => h('tr', {}, columns.map((column) => h('td', { class: classOf(column) }, column.cell(row)))));
  return h('div', { class: 'table' }, h('table', {}, h('thead', {}, h('tr', {}, heads)), h('tbody', {}, lines)));
}

/**
 * @param {string} text
 * @param {Tone} tone
 */
export function badge(text, tone = 'plain') {
  return h('span', { class: `badge ${tone}` }, text);
}

/**
 * @param {string} label
 * @param {() => unknown} onclick
 * @param {'' | 'primary' | 'danger' | 'small'} kind
 */
export function button(label, onclick, kind = '') {
  return h('button', { type: 'button', class: kind, onclick }, label);
}

/**
 * Returns a button that ignores clicks while it loads.
 * @param {() => Promise<unknown>} load
 */
export function moreButton(load) {
  const element = button('Load more', () => {
    element.disabled = true;
    void load().finally(() => (element.disabled = false));
  });
  return element;
}

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {string} [hint]
 */
export function field(label, control, hint) {
  control.setAttribute('aria-label', label);
  return h('label', { class: 'field' }, h('span', {}, label), control, hint && h('small', {}, hint));
}

/**
 * @param {(string | [value: string, label: string])[]} options
 * @param {string | null} [selected]
 */
export function select(options, selected) {
  return h('select', {}, options.map((option) => {
    const [value, label] = typeof option === 'string' ? [option, option] : option;
    return h('option', { value, selected: value === selected }, shorten(label, 80));
  }));
}

/**
 * Returns a form that stays on the page.
 * @param {string} className
 * @param {() => unknown} submit
 * @param {...Child} children
 */
export function form(className, submit, ...children) {
  const element = h('form', { class: className }, ...children);
  element.addEventListener('submit', (event) => {
    event.preventDefault();
    submit();
  });
  // The second half of a double click must not repeat a change, or confirm a warning that the first has raised.
  element.addEventListener('click', (event) => {
    if (event.detail > 1 && event.target instanceof HTMLButtonElement && event.target.type === 'submit') event.preventDefault();
  });
  return element;
}

/**
 * @param {string} title
 * @param {...Child} children
 */
export function section(title, ...children) {
  return h('section', { 'aria-label': title }, h('h2', {}, title), ...children);
}

/**
 * @param {Tone} tone
 * @param {string} headline
 * @param {...Child} details
 */
export function notice(tone, headline, ...details) {
  return h('div', { class: `notice ${tone}`, role: tone === 'bad' ? 'alert' : 'status' }, h('strong', {}, headline), h('div', {}, ...details));
}

/**
 * @param {unknown} error
 * @param {...Child} advice
 */
export function errorNotice(error, ...advice) {
  const [title, detail] = error instanceof Problem ? [error.title, error.message] : [error instanceof Error ? error.message : String(error), ''];
  return notice('bad', `${title.charAt(0).toUpperCase()}${shorten(title.slice(1), 300)}.`, shorten(detail, 600), ...advice);
}

/** Applies the theme that the user has chosen, and returns the button that changes it. */
export function themeButton() {
  const themes = ['auto', 'light', 'dark'];
  const element = button('', () => apply(themes[(themes.indexOf(localStorage.getItem('theme') ?? 'auto') + 1) % themes.length] ?? 'auto'), 'small');
  /** @param {string} theme */
  function apply(theme) {
    localStorage.setItem('theme', theme);
    document.documentElement.dataset.theme = theme;
    show(element, `Theme: ${theme}`);
  }
  apply(localStorage.getItem('theme') ?? 'auto');
  return element;
}
