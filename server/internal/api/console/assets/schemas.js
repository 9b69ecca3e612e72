// The subjects of the built-in schema registry, and their versions.

import { path, queryString, root } from './api.js';
import { formatNames } from './decoded.js';
import { h } from './dom.js';
import { shorten } from './format.js';
import { href, link } from './page.js';
import { emptyState, listing } from './parts.js';
import { Problem, request } from './request.js';
import { viewer } from './value.js';
import { badge, section, table } from './widgets.js';

/** @import { Query } from './api.js' */
/** @import { Page } from './page.js' */
/** @import { SchemaReference, SchemaVersion } from './types.js' */
/** @import { Column } from './widgets.js' */

/**
 * @template Body
 * @param {Page} page
 * @param {string} route
 * @param {Query} query
 * @returns {Promise<Body>}
 */
async function get(page, route, query = {}) {
  return (await request(`${root}/schema-registry${route}${queryString(query)}`, { signal: page.signal })).json();
}

/** @param {SchemaVersion} version */
function formatOf({ schemaType }) {
  return formatNames[schemaType ?? 'AVRO'];
}

/** @type {Column<SchemaVersion>[]} */
const subjectColumns = [
  { title: 'Subject', sort: (v) => v.subject, cell: (v) => link('subject', { name: v.subject }, v.subject) },
  { title: 'Format', sort: formatOf, cell: formatOf },
  { title: 'Latest version', numeric: true, sort: (v) => v.version, cell: (v) => String(v.version) },
  { title: 'Id', numeric: true, minor: true, sort: (v) => v.id, cell: (v) => String(v.id) },
];

/** @type {Column<SchemaReference>[]} */
const referenceColumns = [
  { title: 'Name', cell: (r) => h('bdi', {}, shorten(r.name)) },
  { title: 'Subject', cell: (r) => link('subject', { name: r.subject, version: r.version }, r.subject) },
  { title: 'Version', numeric: true, cell: (r) => String(r.version) },
];

/** @param {Page} page */
export function schemasView(page) {
  page.setTitle('Schemas');
  const list = listing(page, subjectColumns, {
    empty: emptyState('There are no subjects that you may see. Register a schema:', `stela schema register orders-value order.avsc --http ${location.origin}${root.replace(/\/console$/, '')}${page.connectionFlags}`),
    search: { label: 'Filter by subject', textOf: (v) => v.subject },
  });
  const off = emptyState('The built-in schema registry is off. Turn it on:', `stela cluster config set schema.registry.enable=true${page.connectionFlags}`);
  page.poll(5000, async () => {
    let content = list.element;
    try {
      list.update(await get(page, '/schemas', { latestOnly: 'true', omitText: 'true' }));
    } catch (error) {
      if (!(error instanceof Problem && error.status === 404)) throw error;
      content = off;
    }
    if (!content.isConnected) page.show(content);
  });
}

/** @param {Page} page */
export function subjectView(page) {
  const name = page.parameter('name');
  page.setTitle(name, { parent: link('schemas', {}, 'Schemas') });
  let previous = '';
  page.poll(5000, async () => {
    /** @type {SchemaVersion} */
    const shown = await get(page, path`/subjects/${name}/versions/${page.parameter('version') || 'latest'}`);
    /** @type {[number[], { compatibilityLevel: string }]} */
    const [versions, { compatibilityLevel }] = await Promise.all([
      get(page, path`/subjects/${name}/versions`),
      get(page, path`/config/${name}`, { defaultToGlobal: 'true' }),
    ]);
    const state = JSON.stringify([shown, versions, compatibilityLevel]);
    if (state === previous) return; // Drawing it again would close "Show all".
    previous = state;
    const links = versions.toReversed().map((version) => h('a', { href: href('subject', { name, version }), 'aria-current': version === shown.version && 'page' }, `Version ${version}`));
    page.show(
      h('nav', { class: 'tabs versions', 'aria-label': 'Versions' }, links),
      h('div', { class: 'row' }, badge(formatOf(shown), 'info'), badge(`id ${shown.id}`), badge(`compatibility ${compatibilityLevel}`)),
      shown.references?.length ? section('References', table(referenceColumns, shown.references)) : undefined,
      viewer('Schema', shown.schema),
    );
  });
}
