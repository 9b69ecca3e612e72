// The dialogs that return dead letters to their queue.

import { get, path, urlOf } from './api.js';
import { openDialog } from './dialog.js';
import { h, show } from './dom.js';
import { count, shorten } from './format.js';
import { reload } from './page.js';
import { request } from './request.js';
import { notice } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { Job, Queue, Redriven } from './types.js' */

const lettersPerRequest = 1000;

/**
 * It examines only as many letters as exist at the start, so it ends even if the messages keep failing.
 * @param {Page} page
 * @param {string} name
 */
export function redrive(page, name) {
  const status = h('div', { class: 'muted', role: 'status' });
  const total = { returned: 0, skipped: 0, lost: 0, postponed: 0 };
  openDialog({
    title: `Redrive ${name}`,
    content: [h('p', {}, 'The queue delivers the messages of its dead letters again. The dead-letter topic keeps its records.'), status],
    action: 'Return dead letters',
    async submit() {
      /** @type {Queue} */
      const { deadLetters } = await get(path`/queues/${name}`, {}, page.signal);
      // Cancel removes the dialog, which ends the loop after the current request.
      for (let left = deadLetters; left > 0 && status.isConnected; ) {
        const url = urlOf(path`/queues/${name}/redrive`, { limit: Math.min(left, lettersPerRequest) });
        /** @type {Redriven} */
        const { returned, skipped, lost, postponed, problem } = await (await request(url, { method: 'POST' })).json();
        Object.assign(total, { returned: total.returned + returned, skipped: total.skipped + skipped, lost: total.lost + lost, postponed, problem });
        if (returned + skipped + lost === 0) break;
        left -= returned + skipped + lost;
        show(status, `Returned so far: ${count(total.returned)}`);
      }
      if (!page.signal.aborted) reload(resultOf(total));
    },
  });
}

/**
 * @param {string} name
 * @param {Job} letter
 */
export function redriveOne(name, { partition, offset }) {
  openDialog({
    title: `Redrive dead letter ${partition} / ${count(offset)}`,
    content: h('p', {}, 'The queue delivers the message of this letter again.'),
    action: 'Return dead letter',
    async submit() {
      const response = await request(urlOf(path`/queues/${name}/redrive`, { partition, offset }), { method: 'POST' });
      reload(resultOf(await response.json()));
    },
  });
}

/** @param {Redriven} total */
function resultOf({ returned, skipped, lost, postponed, problem }) {
  return notice(
    lost + postponed > 0 ? 'warn' : 'good',
    `Dead letters returned: ${count(returned)}.`,
    skipped > 0 && `Skipped as repeats or letters of other queues: ${count(skipped)}. `,
    lost > 0 && `Lost, because neither the topic nor the letter can supply the message: ${count(lost)}. `,
    postponed > 0 && (problem ? `The others stay: ${shorten(problem, 600)}.` : 'The queue has no room for the others. Redrive again when its workers have caught up.'),
  );
}
