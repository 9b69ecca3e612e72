// The shop's page: a form for an order, that order as it proceeds, and the services.

import { checkout } from './checkout.js';
import { h, show } from './dom.js';
import { watchOrder } from './order.js';
import { watchServices } from './services.js';
import { section, themeButton } from './widgets.js';

const order = h('div', { class: 'card stack tight' });
let watching = new AbortController();

// The order is in the URL, so that it can be reloaded and shared.
function showOrder() {
  watching.abort();
  watching = new AbortController();
  const id = new URLSearchParams(location.search).get('order');
  if (id) {
    watchOrder(order, id, watching.signal);
  } else {
    show(order, h('p', { class: 'muted' }, 'Place an order, and watch the services pay, reserve and ship it.'));
  }
}

/** @param {string} id */
function placed(id) {
  history.pushState(null, '', `?${new URLSearchParams({ order: id })}`);
  showOrder();
}

addEventListener('popstate', showOrder);
show(
  document.body,
  h('header', { class: 'row' }, h('h1', { class: 'brand grow' }, h('img', { src: 'assets/icon.svg', alt: '', width: 24, height: 24 }), 'Stela shop'), themeButton()),
  h('main', { class: 'stack' }, h('div', { class: 'columns' }, section('New order', checkout(placed)), section('Your order', order)), section('Services', watchServices())),
);
showOrder();
