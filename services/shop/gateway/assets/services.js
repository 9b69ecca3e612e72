// Shows how far behind each service is, and rebuilds one.

import { h, patch, show } from './dom.js';
import { count, duration, plural, shorten } from './format.js';
import { Freshness } from './freshness.js';
import { poll, Problem, request } from './request.js';
import { badge, button, errorNotice, notice, table } from './widgets.js';

/** @typedef {{ service: string, address: string, state: string, lagEvents: number, lagSeconds: number, folded: number }} Instance */
/** @typedef {{ state: string, events: number, total: number, digestRebuilt?: string, error?: string }} Rebuild */

// These services have no database that is built from the log.
const withoutRebuild = ['psp', 'mail'];

/**
 * @param {string} name
 * @param {Rebuild} report
 */
function rebuildNotice(name, report) {
  switch (report.state) {
    case 'running':
      return notice('info', `Rebuilding ${name} from the log…`, h('progress', { value: report.events, max: Math.max(1, report.total), 'aria-label': 'Rebuild' }));
    case 'switched':
      return notice('good', `Rebuilt ${name} from ${plural(report.events, 'event')}.`,
        'The new database equals the old one and has replaced it. Its digest is ', h('code', {}, shorten(report.digestRebuilt ?? '', 16)));
    case 'mismatch':
      return notice('bad', `The rebuilt database of ${name} differs from the live one, which stays.`, h('code', {}, `shop rebuild ${name}`), ' shows the first difference.');
    default:
      return notice('bad', `The rebuild of ${name} has not finished.`, report.error ?? 'The service has restarted; try again.');
  }
}

export function watchServices() {
  const [trouble, list, progress] = [h('div'), h('div'), h('div')];
  let rebuilding = new AbortController();

  /** @param {Instance} instance */
  async function rebuild({ service, address }) {
    rebuilding.abort();
    const own = (rebuilding = new AbortController());
    const path = `v1/services/${encodeURIComponent(service)}/rebuild?${new URLSearchParams({ address })}`;
    try {
      await request(path, { method: 'POST' }, 'The rebuild may have started.');
    } catch (error) {
      show(progress, errorNotice(error));
      return;
    }
    await poll(250, own.signal, async () => {
      /** @type {Rebuild} */
      const report = await (await request(path, { signal: own.signal })).json();
      patch(progress, rebuildNotice(service, report));
      if (report.state !== 'running') own.abort();
    }, (error) => error !== undefined && show(progress, errorNotice(error)));
  }

  async function refresh() {
    /** @type {{ causes?: string[], services: Instance[] }} */
    const { causes, services } = await (await request('v1/status')).json();
    patch(trouble, causes && notice('warn', 'Orders may take longer.', causes.map((cause) => h('p', {}, shorten(cause, 300)))));
    patch(list, table([
      { title: 'Service', cell: (s) => s.service },
      { title: 'Address', minor: true, cell: (s) => h('code', {}, s.address) },
      { title: 'State', cell: (s) => badge(s.state, s.state === 'ready' ? 'good' : 'warn') },
      { title: 'Folded', numeric: true, minor: true, cell: (s) => count(s.folded) },
      { title: 'Lag', numeric: true, cell: (s) => (s.lagEvents < 0 ? 'unknown' : plural(s.lagEvents, 'event')) },
      { title: 'Oldest', numeric: true, minor: true, cell: (s) => duration(Math.round(1000 * s.lagSeconds)) },
      { title: 'Database', numeric: true, cell: (s) => !withoutRebuild.includes(s.service) && button('Rebuild', () => rebuild(s), 'small') },
    ], services));
  }

  const freshness = new Freshness([trouble, list], (error, age) => {
    return error instanceof Problem && error.status === 403 ? h('p', { class: 'muted' }, 'To see the services, you need Describe on the cluster.') : errorNotice(error, age);
  });
  void freshness.poll(1000, new AbortController().signal, refresh);
  return h('div', { class: 'stack tight' }, freshness.element, trouble, list, progress);
}
