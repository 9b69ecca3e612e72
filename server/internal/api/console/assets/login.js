// The login form. The node answers it with a cookie that scripts cannot read.

import { root } from './api.js';
import { h, show } from './dom.js';
import { Problem, request } from './request.js';
import { button, errorNotice, field, form } from './widgets.js';

const session = `${root}/session`;

/**
 * @param {() => void} done
 * @param {() => void} [cancel]
 */
export function loginForm(done, cancel) {
  const user = h('input', { autocomplete: 'username', autocapitalize: 'none' });
  const password = h('input', { type: 'password', autocomplete: 'current-password', required: true });
  const problem = h('div');

  async function submit() {
    const basic = String.fromCharCode(...new TextEncoder().encode(`${user.value}:${password.value}`.slice(0, 8192)));
    const token = password.value.trim().replace(/[^\x21-\x7e]/g, '?');
    try {
      await request(session, { method: 'POST', headers: { Authorization: user.value ? `Basic ${btoa(basic)}` : `Bearer ${token}` } }, '');
      done();
    } catch (error) {
      const isWrong = error instanceof Problem && error.status === 401 && error.message.endsWith('invalid credentials');
      show(problem, errorNotice(!isWrong ? error : user.value ? 'the user name or the password is wrong' : 'the token is not valid; to log in with a password, enter a user'));
      password.select();
    }
  }

  return h('main', { class: 'login' }, form(
    'card stack',
    submit,
    h('h1', { class: 'brand' }, h('img', { src: `${root}/assets/icon.svg`, alt: '', width: 30, height: 30 }), 'Log in to Stela'),
    problem,
    field('User', user),
    field('Password', password, 'For an OpenID token, paste it here and leave the user empty.'),
    h('button', { class: 'primary' }, 'Log in'),
    cancel && button('Cancel', cancel),
    h('small', {}, 'No user yet? An administrator creates one with ', h('code', {}, 'stela user set NAME'), '.'),
  ));
}

export function logOut() {
  return request(session, { method: 'DELETE' }, 'You may still be logged in.');
}
