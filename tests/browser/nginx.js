// Runs nginx with the example of docs/proxy.md. Only its addresses and file names are replaced.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { eventually, freePorts } from './cluster.js';

const manual = readFileSync(new URL('../../docs/proxy.md', import.meta.url), 'utf8');
const [example = '', upstreamTLS = ''] = [...manual.matchAll(/```nginx\n([^`]+)```/g)].map(([, text]) => text);

/**
 * Starts a proxy in front of a server.
 * @param {string} origin
 * @param {{ authority?: string, edit?: (example: string) => string }} options
 */
export async function startNginx(origin, { authority = '', edit = (text) => text } = {}) {
  const [directory, port] = [mkdtempSync(join(tmpdir(), 'stela-nginx-')), await freePorts()];
  const certificate = join(directory, 'example.com.pem');
  execFileSync('openssl', [
    'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-subj', '/CN=proxy',
    '-addext', 'subjectAltName=IP:127.0.0.1', '-out', certificate, '-keyout', join(directory, 'example.com.key'),
  ], { stdio: 'pipe' });
  const server = edit(origin.startsWith('https:') ? example.replace(/proxy_pass .*/, upstreamTLS) : example)
    .replace(/listen \d+/, `listen 127.0.0.1:${port}`)
    .replace(/(?<=proxy_pass )\w+:\/\/[^/;]+/, origin)
    .replace('node1.example.com', 'localhost')
    .replace('/etc/nginx/stela-ca.pem', authority)
    .replaceAll('/etc/nginx', directory);
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`).join(' ');
  writeFileSync(join(directory, 'nginx.conf'), `daemon off; master_process off; pid pid; events {} http { access_log off; ${paths}\n${server}}`);

  const child = spawn('nginx', ['-p', directory, '-c', 'nginx.conf', '-e', 'errors'], { stdio: 'inherit', env: { PATH: `${process.env.PATH}:/usr/sbin` } });
  const exited = once(child, 'exit');
  process.once('exit', () => child.kill('SIGKILL'));
  // nginx writes this file once it listens.
  await eventually(async () => assert.ok(child.exitCode !== null || existsSync(join(directory, 'pid'))));
  assert.equal(child.exitCode, null, readFileSync(join(directory, 'errors'), 'utf8'));
  return {
    url: `${/listen .* ssl/.test(server) ? 'https' : 'http'}://127.0.0.1:${port}${/location (\S*)\//.exec(server)?.[1]}`,
    certificate,
    async stop() {
      child.kill('SIGKILL');
      await exited;
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
