// Who may do what, and what they did.

import { get } from './api.js';
import { auditTab } from './audit.js';
import { h, patch, show } from './dom.js';
import { shorten } from './format.js';
import { href, link, navigate } from './page.js';
import { emptyState, listing, tabs } from './parts.js';
import { badge, field, form, notice, select, table } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { ACL, Explanation, User } from './types.js' */
/** @import { Column } from './widgets.js' */
/** @typedef {{ users: User[], acls: ACL[] }} Rules */

/** @type {Record<string, string[]>} */
const operations = {
  Topic: ['Read', 'Write', 'Create', 'Delete', 'Alter', 'Describe', 'DescribeConfigs', 'AlterConfigs'],
  Group: ['Read', 'Delete', 'Describe', 'DescribeConfigs', 'AlterConfigs'],
  Cluster: ['Describe', 'Alter', 'Create', 'DescribeConfigs', 'AlterConfigs', 'ClusterAction', 'IdempotentWrite'],
  TransactionalId: ['Write', 'Describe'],
};

/** @type {Column<ACL>[]} */
const aclColumns = [
  { title: 'Principal', sort: (a) => a.principal, cell: (a) => h('bdi', {}, shorten(a.principal)) },
  { title: 'Operation', sort: (a) => a.operation, cell: (a) => [badge(a.permission.toLowerCase(), a.permission === 'Allow' ? 'good' : 'bad'), ` ${a.operation}`] },
  { title: 'Resource', sort: (a) => `${a.resourceType} ${a.name}`, cell: resourceOf },
  { title: 'From', minor: true, cell: (a) => (a.host === '*' ? 'anywhere' : shorten(a.host)) },
];

/** @param {ACL} acl */
function resourceOf({ resourceType, pattern, name }) {
  return resourceType === 'Cluster' ? 'Cluster' : [`${resourceType}${pattern === 'Prefixed' ? 's starting with' : ''} `, h('code', {}, shorten(name))];
}

/** @param {Page} page */
export function accessView(page) {
  page.setTitle('Access');
  const { viewer } = page;
  const current = page.parameter('tab') || 'users';
  const content = h('div', { class: 'stack tight' });
  const open = notice('warn', 'Authentication is off, so everybody may do everything.', 'To require TLS and logins, start the node with ', h('code', {}, 'stela serve --secure'), '.');
  page.show(!viewer.authentication && open, tabs('access', {}, ['Users', 'ACLs', 'Check', 'Audit log'], current), content);
  if (current === 'audit') {
    show(content, auditTab(page));
  } else if (!viewer.operations.includes('Describe')) {
    show(content, emptyState('Users and ACLs need the permission Describe on the cluster. An administrator grants that with:', 'stela acl allow USER describe --cluster'));
  } else if (current === 'check') {
    checkTab(page, content);
  } else {
    show(content, current === 'acls' ? aclsTab(page) : usersTab(page));
  }
}

/**
 * @param {Page} page
 * @param {(rules: Rules) => void} use
 */
function pollRules(page, use) {
  page.poll(5000, async () => use(await get('/access/rules', {}, page.signal)));
}

/** @param {Page} page */
function usersTab(page) {
  /** @type {Column<User & { acls: number }>[]} */
  const columns = [
    { title: 'User', sort: (u) => u.name, cell: (u) => [h('bdi', {}, shorten(u.name)), ' ', u.super && badge('super user', 'info')] },
    { title: 'Logs in with', minor: true, cell: (u) => (u.mechanisms.length > 0 ? `a password (${u.mechanisms.join(', ')})` : 'a certificate or a token') },
    { title: 'ACLs', numeric: true, sort: (u) => u.acls, cell: (u) => link('access', { tab: 'acls', principal: `User:${u.name}` }, String(u.acls)) },
    { title: '', numeric: true, cell: (u) => link('access', { tab: 'check', principal: u.name }, 'Check') },
  ];
  const list = listing(page, columns, {
    empty: emptyState('There are no users. Create one:', `stela user set alice${page.connectionFlags}`),
    search: { label: 'Filter users', textOf: (u) => u.name },
  });
  pollRules(page, ({ users, acls }) => {
    const byPrincipal = Map.groupBy(acls, (acl) => acl.principal);
    list.update(users.map((user) => ({ ...user, acls: byPrincipal.get(`User:${user.name}`)?.length ?? 0 })));
  });
  return list.element;
}

/** @param {Page} page */
function aclsTab(page) {
  const only = page.parameter('principal');
  const list = listing(page, aclColumns, {
    empty: emptyState(`There are no ACLs${only && ` for ${shorten(only)}`}. Add one:`, `stela acl allow alice read --topic orders --group billing${page.connectionFlags}`),
    search: { label: 'Filter ACLs', textOf: (a) => `${a.principal} ${a.permission} ${a.operation} ${a.resourceType} ${a.name} ${a.host}` },
  });
  pollRules(page, ({ acls }) => list.update(acls.filter((acl) => !only || acl.principal === only)));
  return list.element;
}

/**
 * @param {Page} page
 * @param {Element} content
 */
function checkTab(page, content) {
  /** @type {(name: string, hint?: string) => HTMLInputElement} */
  const input = (name, hint) => h('input', { value: page.parameter(name), placeholder: hint, required: !hint, maxlength: 1024, autocapitalize: 'none' });
  const [principal, name, host] = [input('principal'), input('name'), input('host', 'Optional')];
  const type = select(Object.keys(operations), page.parameter('type'));
  const operation = select([]);
  const onType = () => {
    operation.replaceChildren(...select(operations[type.value] ?? [], operation.value || page.parameter('operation')).children);
    name.disabled = type.value === 'Cluster';
  };
  type.onchange = onType;
  onType();
  operation.value = page.parameter('operation') || 'Read';
  const question = () => ({ principal: principal.value.trim(), operation: operation.value, host: host.value.trim() });
  const submit = () => navigate(href('access', { tab: 'check', ...question(), type: type.value, name: type.value === 'Topic' ? name.value.trim() : name.value }));
  const fields = [field('May this user', principal), field('Operation', operation), field('Resource', type), field('Name', name), field('From host', host)];
  show(content, form('card toolbar', submit, fields, h('button', { class: 'primary' }, 'Check')));
  if (!page.parameter('operation')) return;

  const asked = { ...question(), resource: name.disabled ? 'cluster' : `${type.value}:${name.value}` };
  const resource = name.disabled ? 'the cluster' : `${type.value} ${shorten(name.value)}`;
  const result = content.appendChild(h('div', { class: 'stack tight' }));
  page.poll(5000, async () => {
    /** @type {Explanation} */
    const answer = await get('/access/explanation', asked, page.signal);
    const verdict = `${answer.allowed ? 'Yes' : 'No'}: ${shorten(answer.principal)} may ${answer.allowed ? '' : 'not '}${asked.operation} ${resource}.`;
    patch(result, notice(answer.allowed ? 'good' : 'warn', verdict, answer.reason), answer.acls.length > 0 && table(aclColumns, answer.acls));
  });
}
