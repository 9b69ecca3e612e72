// The dialog that writes one record.

import { path, urlOf } from './api.js';
import { openDialog, parsePairs } from './dialog.js';
import { h } from './dom.js';
import { href, navigate } from './page.js';
import { request } from './request.js';
import { field, notice, select } from './widgets.js';

/** @import { Topic } from './types.js' */

/** @param {Topic} topic */
export function produce({ name, partitions }) {
  const key = h('input', { spellcheck: 'false', autocapitalize: 'none' });
  const value = h('textarea', { rows: 7, spellcheck: 'false' });
  const headers = h('textarea', { rows: 2, spellcheck: 'false' });
  const partition = h('input', { type: 'number', min: 0, max: partitions.length - 1, placeholder: 'By the key' });
  const format = select([['text', 'Text or JSON'], ['base64', 'Binary, as base64'], ['tombstone', 'Tombstone: no value']]);
  format.onchange = () => (value.disabled = format.value === 'tombstone');
  openDialog({
    title: `Produce to ${name}`,
    content: [
      field('Key', key),
      field('Value', value),
      h('div', { class: 'pair' }, field('Format', format), field('Partition', partition)),
      field('Headers', headers, 'One name=value on each line.'),
    ],
    action: 'Produce',
    async submit() {
      const record = {
        key: key.value || null,
        partition: partition.value ? Number(partition.value) : undefined,
        headers: parsePairs(headers.value).map(([name, value]) => ({ name, value })),
        ...(format.value === 'base64' ? { valueBase64: value.value.replace(/\s/g, '') } : { value: value.disabled ? null : value.value }),
      };
      const options = { method: 'POST', headers: { 'Content-Type': 'application/jsonl' }, body: JSON.stringify(record) };
      const doubt = 'The record may have been stored. Look for it in the topic before you produce it again.';
      const { records: [at] } = await (await request(urlOf(path`/topics/${name}/records`), options, doubt)).json();
      navigate(href('topic', { name }), notice('good', `The record is stored in partition ${at.partition} at offset ${at.offset}.`));
    },
  });
}
