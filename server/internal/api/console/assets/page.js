// A Page is one visit of one view. Everything that it starts ends when the user leaves.

import { queryString, root } from './api.js';
import { h, patch, show, visible } from './dom.js';
import { shorten } from './format.js';
import { Freshness } from './freshness.js';
import { Problem } from './request.js';
import { errorNotice, notice } from './widgets.js';

/** @import { Query, Viewer } from './api.js' */
/** @import { Child } from './dom.js' */

/**
 * Returns the URL of a view. Names are in the query, where any text is safe.
 * @param {string} view
 * @param {Query} query
 */
export function href(view, query = {}) {
  return `${root}/${view}${queryString(query)}`;
}

/**
 * @param {string} view
 * @param {Query} query
 * @param {string} text
 */
export function link(view, query, text) {
  return h('a', { href: href(view, query) }, h('bdi', {}, shorten(text) || '(empty name)'));
}

/**
 * Opens a view without loading the page again.
 * @param {string} url
 * @param {Node} [message] is shown at the top
 */
export function navigate(url, message) {
  if (url !== location.pathname + location.search) history.pushState(null, '', url);
  dispatchEvent(new CustomEvent('navigated', { detail: message }));
}

/**
 * Opens the current view again.
 * @param {Node} [message]
 */
export function reload(message) {
  navigate(location.pathname + location.search, message);
}

export class Page {
  #freshness;

  /**
   * @param {Viewer} viewer
   * @param {AbortSignal} signal
   * @param {Node} [message]
   */
  constructor(viewer, signal, message) {
    this.viewer = viewer;
    this.signal = signal;
    this.parameters = new URLSearchParams(location.search);
    this.header = h('header', { class: 'row' });
    this.problem = h('div');
    this.body = h('div', { class: 'stack' });
    this.#freshness = new Freshness([this.header, this.body], (error, age) => this.#explain(error, age));
    this.element = h('div', { class: 'stack' }, this.header, h('div', {}, message), this.#freshness.element, this.problem, this.body);
  }

  /** @param {string} name */
  parameter(name) {
    return this.parameters.get(name) ?? '';
  }

  /**
   * Puts a part of the view's state into its URL.
   * @param {string} name
   * @param {string} value
   */
  remember(name, value) {
    if (value) this.parameters.set(name, value);
    else this.parameters.delete(name);
    history.replaceState(null, '', location.pathname + queryString(Object.fromEntries(this.parameters)));
  }

  /**
   * Repeats a search that has found nothing without the spaces around its terms, and reports whether there
   * were any. The exact terms come first, because a key may end in a space.
   * @param {...string} names of the terms in the URL
   */
  searchTrimmed(...names) {
    const padded = names.filter((name) => ![this.parameter(name), ''].includes(this.parameter(name).trim()));
    if (padded.length === 0 || this.signal.aborted) return false;
    for (const name of padded) this.remember(name, this.parameter(name).trim());
    reload(notice('info', 'Nothing matched with the spaces around your search, so they were removed.'));
    return true;
  }

  /**
   * @param {string} title
   * @param {{ parent?: Node, badges?: Child, actions?: Child }} extras
   */
  setTitle(title, { parent, badges, actions } = {}) {
    document.title = `${visible(shorten(title, 60))} · Stela`;
    const heading = h('div', { class: 'row' }, h('h1', {}, h('bdi', {}, shorten(title, 200))), badges);
    patch(this.header, h('div', { class: 'grow' }, parent && h('div', { class: 'parent' }, parent.cloneNode(true)), heading), h('div', { class: 'row' }, actions));
  }

  /** @param {...Child} children */
  show(...children) {
    show(this.body, ...children);
  }

  /**
   * Reports whether the user may carry out a change from here.
   * @param {{ operations: string[] }} resource
   * @param {string} operation
   */
  mayChange(resource, operation) {
    return !this.viewer.readOnly && resource.operations.includes(operation);
  }

  /** The flags with which a command reaches this node, unless the defaults do. */
  get connectionFlags() {
    const address = this.viewer.kafka;
    return (address && address !== '127.0.0.1:9092' ? ` -b ${address}` : '') + (location.protocol === 'https:' ? ' --certs DIRECTORY' : '');
  }

  /**
   * Shows an error above the content, or with undefined removes it.
   * @param {unknown} error
   * @param {Element} place
   */
  report = (error, place = this.problem) => {
    if (!this.signal.aborted) patch(place, error !== undefined && this.#explain(error));
  };

  /**
   * @param {unknown} error
   * @param {Child} [age]
   */
  #explain(error, age) {
    if (error instanceof Problem && error.status === 401 && !this.signal.aborted) dispatchEvent(new Event('loggedout'));
    return errorNotice(error, age, this.#otherNodes(error));
  }

  /** @param {unknown} error */
  #otherNodes(error) {
    const isCutOff = error instanceof Problem && (error.unreachable || error.kind === 'stale-access-rules');
    const links = this.viewer.otherNodes.map((address) => [' ', h('a', { href: `//${address}/console${location.pathname.slice(root.length)}${location.search}` }, address)]);
    return isCutOff && links.length > 0 && h('p', {}, 'The same page on other nodes:', links);
  }

  /**
   * Calls refresh now and then at an interval. While it fails, the page shows the error and marks its
   * content as old.
   * @param {number} ms
   * @param {() => Promise<unknown>} refresh
   * @param {AbortSignal} signal ends the calls before the page does
   */
  poll(ms, refresh, signal = this.signal) {
    return this.#freshness.poll(ms, signal, refresh);
  }
}
