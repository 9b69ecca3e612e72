// The dialog through which every change goes.

import { h, patch, show, visible } from './dom.js';
import { shorten } from './format.js';
import { Freshness } from './freshness.js';
import { reload } from './page.js';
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
 * @property {(signal: AbortSignal) => Promise<Preview | undefined>} [preview] says what the change would do now, or
 *   returns undefined while the input is incomplete. The button works only while its result is current.
 */
/**
 * @typedef {object} Preview
 * @property {Child} content
 * @property {boolean} [isHarmless] spares the confirmation
 * @property {boolean} [isImpossible] disables the button
 */

const previewInterval = 2000;

/** @param {DialogOptions} options */
export function openDialog({ title, content, action, dismiss = 'Cancel', submit, confirm, preview }) {
  const phrase = confirm === undefined || isTypable(confirm) ? confirm : 'confirm';
  const typed = h('input', { autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false' });
  const confirmation = field(`Type ${phrase} to confirm`, typed);
  const proceed = h('button', {}, action);
  const [outlook, problem] = [h('div', { class: 'stack tight' }), h('div')];
  let [busy, isReady, mustConfirm] = [false, !preview, !preview && phrase !== undefined];
  let previewing = new AbortController();

  function update() {
    confirmation.hidden = !mustConfirm;
    proceed.className = mustConfirm ? 'destructive' : 'primary';
    proceed.disabled = busy || !isReady || (mustConfirm && typed.value !== phrase);
  }

  /** Replaces the preview, which belongs to an earlier input. */
  function startPreview() {
    if (!preview) return;
    previewing.abort();
    const { signal } = (previewing = new AbortController());
    const shown = h('div', { class: 'stack tight' });
    const freshness = new Freshness([shown], explain);
    /** @type {Preview | undefined} */
    let result;
    isReady = false;
    show(outlook, freshness.element, shown);
    void freshness.poll(previewInterval, signal, async () => {
      if (busy) return;
      const wasImpossible = result?.isImpossible;
      result = await preview(signal);
      if (wasImpossible && !result?.isImpossible) show(problem); // Its cause is gone.
      patch(shown, result?.content);
    }, () => {
      if (signal.aborted) return;
      isReady = result !== undefined && !result.isImpossible && freshness.isCurrent;
      if (result) mustConfirm = phrase !== undefined && !result.isHarmless;
      update();
    });
  }

  function changeInput() {
    show(problem); // It is about the earlier input.
    startPreview();
  }

  async function run() {
    busy = true;
    show(problem);
    update();
    try {
      await submit();
      dialog.close();
    } catch (error) {
      // The user must learn of the failure even after closing the dialog.
      if (!dialog.open && error instanceof Problem) reload(errorNotice(error));
      show(problem, explain(error));
      problem.scrollIntoView({ block: 'nearest' });
    }
    busy = false;
    if (dialog.open) startPreview();
    update();
  }

  function remove() {
    previewing.abort();
    dialog.remove();
  }

  /** @type {HTMLDialogElement} */
  const dialog = h('dialog', { 'aria-label': visible(shorten(title)), oninput: update, onclose: remove }, form(
    'stack tight',
    run,
    h('h2', {}, shorten(title)),
    h('div', { class: 'stack tight', oninput: changeInput }, content),
    preview && outlook,
    phrase && confirmation,
    problem,
    h('div', { class: 'row end' }, button(dismiss, () => dialog.close()), proceed),
  ));
  startPreview();
  update();
  document.body.append(dialog);
  dialog.showModal();
}

/**
 * @param {unknown} error
 * @param {Child} [age]
 */
function explain(error, age) {
  if (error instanceof Problem && error.status === 401) dispatchEvent(new Event('loggedout'));
  return errorNotice(error, age);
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
