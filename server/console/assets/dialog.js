// The dialog through which every change goes.

import { h, show, visible } from './dom.js';
import { shorten } from './format.js';
import { Problem } from './request.js';
import { button, errorNotice, field, form } from './widgets.js';

/** @import { Child } from './dom.js' */

/**
 * @typedef {object} DialogOptions
 * @property {string} title
 * @property {Child} content
 * @property {string} action the label of the button
 * @property {string} [dismiss] the label of the other button
 * @property {() => Promise<void>} submit An error keeps the dialog open.
 * @property {string} [confirm] the name to type before a change that cannot be undone
 * @property {() => boolean} [isReady]
 */

/**
 * Opens a dialog, and returns the function to call when the result of isReady has changed.
 * @param {DialogOptions} options
 */
export function openDialog({ title, content, action, dismiss = 'Cancel', submit, confirm, isReady = () => true }) {
  const phrase = confirm === undefined || isTypable(confirm) ? confirm : 'confirm';
  const typed = h('input', { autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false' });
  const proceed = h('button', { class: phrase ? 'destructive' : 'primary' }, action);
  const problem = h('div');
  let busy = false;

  function update() {
    proceed.disabled = busy || !isReady() || (phrase !== undefined && typed.value !== phrase);
  }

  async function run() {
    busy = true;
    update();
    try {
      await submit();
      dialog.close();
    } catch (error) {
      if (error instanceof Problem && error.status === 401) dispatchEvent(new Event('loggedout'));
      show(problem, errorNotice(error));
      problem.scrollIntoView({ block: 'nearest' });
    }
    busy = false;
    update();
  }

  /** @type {HTMLDialogElement} */
  const dialog = h('dialog', { 'aria-label': visible(shorten(title)), oninput: update, onclose: () => dialog.remove() }, form(
    'stack tight',
    run,
    h('h2', {}, shorten(title)),
    content,
    phrase && field(`Type ${phrase} to confirm`, typed),
    problem,
    h('div', { class: 'row end' }, button(dismiss, () => dialog.close()), proceed),
  ));
  update();
  document.body.append(dialog);
  dialog.showModal();
  return update;
}

/**
 * Groups may have names that no keyboard produces.
 * @param {string} name
 */
function isTypable(name) {
  return name.length <= 249 && /^\S+( \S+)*$/.test(name) && visible(name) === name && !name.includes('\ufffd');
}

/**
 * Parses lines of name=value.
 * @param {string} text
 * @returns {[name: string, value: string][]}
 */
export function parsePairs(text) {
  return text.split('\n').filter((line) => line.trim()).map((line) => {
    const at = line.indexOf('=');
    if (at < 0) throw new Error(`"${shorten(line, 40)}" is not like name=value`);
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  });
}
