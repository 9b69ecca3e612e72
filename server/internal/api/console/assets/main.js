// The frame of the console: navigation, keyboard shortcuts, and the choice of the view from the URL.

import { accessView } from './access.js';
import { identify, root } from './api.js';
import { h, show } from './dom.js';
import { shorten } from './format.js';
import { groupView } from './group.js';
import { groupsView } from './groups.js';
import { loginForm, logOut } from './login.js';
import { overviewView } from './overview.js';
import { Page, href, link, navigate, reload } from './page.js';
import { emptyState } from './parts.js';
import { queueView } from './queue.js';
import { queuesView } from './queues.js';
import { Problem, sleep } from './request.js';
import { schemasView, subjectView } from './schemas.js';
import { serviceView } from './service.js';
import { servicesView } from './services.js';
import { storyView } from './story.js';
import { streamView } from './stream.js';
import { streamsView } from './streams.js';
import { topicView } from './topic.js';
import { topicsView } from './topics.js';
import { transactionsView } from './transactions.js';
import { badge, button, errorNotice, themeButton } from './widgets.js';

/** @import { Viewer } from './api.js' */
/** @typedef {(page: Page) => void | Promise<void>} View */

/** @type {{ title: string, shortcut: string, views: Record<string, View> }[]} The first view is the one in the menu. */
const sections = [
  { title: 'Overview', shortcut: 'o', views: { overview: overviewView } },
  { title: 'Topics', shortcut: 't', views: { topics: topicsView, topic: topicView } },
  { title: 'Groups', shortcut: 'g', views: { groups: groupsView, group: groupView } },
  { title: 'Queues', shortcut: 'q', views: { queues: queuesView, queue: queueView } },
  { title: 'Streams', shortcut: 's', views: { streams: streamsView, stream: streamView, story: storyView } },
  { title: 'Services', shortcut: 'v', views: { services: servicesView, service: serviceView } },
  { title: 'Schemas', shortcut: 'c', views: { schemas: schemasView, subject: subjectView } },
  { title: 'Transactions', shortcut: 'x', views: { transactions: transactionsView } },
  { title: 'Access', shortcut: 'a', views: { access: accessView } },
];

const main = h('main', { id: 'main', tabindex: -1 });
const menu = h('nav', { 'aria-label': 'Sections' });
const account = h('div', { class: 'account' });
const theme = themeButton();
const icon = `${root}/assets/icon.svg`;
const brand = h('a', { class: 'brand', href: root }, h('img', { src: icon, alt: '', width: 26, height: 26 }), 'Stela');
const frame = h('div', { class: 'frame' }, button('Skip to content', () => main.focus()), h('aside', {}, brand, menu, account), main);

let visit = new AbortController();

/** @param {{ views: Record<string, View> }} section */
function urlOfSection(section) {
  return href(Object.keys(section.views)[0] ?? '');
}

function leave() {
  visit.abort();
  visit = new AbortController();
  document.querySelector('dialog')?.close();
  return visit.signal;
}

/** @param {() => void} [cancel] */
function showLogin(cancel) {
  leave();
  document.title = 'Log in · Stela';
  show(document.body, loginForm(() => reload(), cancel));
  document.querySelector('input')?.focus();
}

/** @param {Viewer} viewer */
function showAccount(viewer) {
  const name = viewer.principal.replace(/^User:/, '');
  show(
    account,
    h('div', { class: 'muted', title: `Cluster ${viewer.cluster}` }, `Node ${viewer.node}`, viewer.authentication && [' · ', h('bdi', {}, shorten(name, 40))]),
    viewer.readOnly && badge('read-only', 'info'),
    theme,
    viewer.hasSession && button('Log out', () => logOut().then(() => reload(), (error) => reload(errorNotice(error, ' Log out again, or close the browser.'))), 'small'),
    viewer.authentication && !viewer.hasSession && button('Log in', () => showLogin(() => reload()), 'small'),
  );
}

/** @type {Viewer | undefined} */
let lastViewer;

/**
 * Shows the view that the URL names. Permissions may change at any time, so it asks for them again.
 * @param {Node} [message]
 */
async function open(message) {
  const signal = leave();
  const viewer = await identify().catch((/** @type {unknown} */ error) => (error instanceof Problem && error.status !== 401 && lastViewer) || error);
  if (signal.aborted) return;
  if (viewer instanceof Problem && viewer.status === 401) {
    showLogin();
  } else if (viewer instanceof Error) {
    show(document.body, h('main', { class: 'login' }, errorNotice(viewer)));
    await sleep(2000, signal);
    if (!signal.aborted) void open();
  } else {
    lastViewer = /** @type {Viewer} */ (viewer);
    await showView(new Page(lastViewer, signal, message));
  }
}

/** @param {Page} page */
async function showView(page) {
  const name = location.pathname.slice(root.length + 1) || (page.viewer.operations.includes('Describe') ? 'overview' : 'topics');
  const current = sections.find((section) => Object.hasOwn(section.views, name));
  show(menu, sections.map((section) => h('a', { href: urlOfSection(section), 'aria-current': section === current && 'page' }, section.title)));
  showAccount(page.viewer);
  if (!frame.isConnected) show(document.body, frame);
  show(main, page.element);
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
  try {
    await (current?.views[name] ?? missingView)(page);
  } catch (error) {
    page.report(error);
    if (!(error instanceof Problem && error.temporary)) return;
    await sleep(2000, page.signal);
    if (!page.signal.aborted) void open();
  }
}

/** @param {Page} page */
function missingView(page) {
  page.setTitle('No such page');
  page.show(emptyState('The console has no page at this address.', '', link('topics', {}, 'Go to the topics')));
}

document.addEventListener('click', (event) => {
  const anchor = event.target instanceof Element ? event.target.closest('a') : null;
  const opensElsewhere = event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
  if (anchor && !opensElsewhere && anchor.origin === location.origin && anchor.pathname.startsWith(root)) {
    event.preventDefault();
    navigate(anchor.pathname + anchor.search);
  }
});

let previousKey = '';
document.addEventListener('keydown', (event) => {
  const isTyping = event.target instanceof Element && event.target.closest('input, select, textarea, dialog');
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const section = previousKey === 'g' && sections.find(({ shortcut }) => shortcut === event.key);
  previousKey = section ? '' : event.key;
  if (section) {
    navigate(urlOfSection(section));
  } else if (event.key === '/') {
    event.preventDefault();
    /** @type {HTMLElement | null} */ (main.querySelector('input[type=search]'))?.focus();
  }
});

addEventListener('navigated', (event) => void open(/** @type {CustomEvent} */ (event).detail));
addEventListener('popstate', () => void open());
addEventListener('loggedout', () => showLogin());
// Browsers resolve the page's relative link again after each navigation, which leads from /console to /console/topics.
document.querySelector('link[rel=icon]')?.setAttribute('href', icon);
show(document.body);
void open();
