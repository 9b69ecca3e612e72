// Runs the programs in bin/ as processes on this machine's loopback.

import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

import { Kafka, logLevel } from 'kafkajs';
import { request } from 'playwright-core';

/** @import { ChildProcess } from 'node:child_process' */

export const programs = process.env.STELA_TEST_PROGRAMS ?? fileURLToPath(new URL('../../bin', import.meta.url));
// Linux takes the ports of outgoing connections from 32768 on.
const firstPort = Number(process.env.STELA_TEST_PORT ?? 21000);
const portsPerCluster = 20;
export const password = 'correct horse';

/**
 * Calls check until it does not throw.
 * @template Result
 * @param {() => Promise<Result>} check
 */
export async function eventually(check, timeout = 60_000) {
  for (const end = Date.now() + timeout; ; await setTimeout(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

/** @param {number} port */
async function isFree(port) {
  const server = createServer().listen(port, '127.0.0.1');
  const free = await once(server, 'listening').then(() => true, () => false);
  await new Promise((closed) => server.close(closed));
  return free;
}

export async function freePorts() {
  for (let first = firstPort; first < 32000; first += portsPerCluster) {
    const free = await Promise.all(Array.from({ length: portsPerCluster }, (_, i) => isFree(first + i)));
    if (free.every(Boolean)) return first;
  }
  throw new Error('there are no free ports');
}

export class Cluster {
  #directory = mkdtempSync(join(tmpdir(), 'stela-browser-'));
  #certs = join(this.#directory, 'certs');
  /** @type {Map<number | string, ChildProcess>} */
  #processes = new Map();
  #port;
  #secure;

  /**
   * Starts three nodes. A secure cluster requires TLS and a login, and has the super user admin.
   * @param {{ secure?: boolean }} options
   */
  static async start({ secure = false } = {}) {
    const cluster = new Cluster(await freePorts(), secure);
    process.once('exit', () => cluster.#processes.forEach((child) => child.kill('SIGKILL')));
    if (secure) await cluster.stela(['cert', ...[1, 2, 3].flatMap((node) => ['--node', `${node}=127.0.0.1,localhost`])]);
    await Promise.all([1, 2, 3].map((node) => cluster.startNode(node)));
    if (secure) await cluster.addUser('admin');
    await eventually(() => cluster.api('GET', '/groups')); // It needs the user on this node, and every coordinator.
    return cluster;
  }

  /**
   * @param {number} port
   * @param {boolean} secure
   */
  constructor(port, secure) {
    this.#port = port;
    this.#secure = secure;
  }

  /** @type {(offset: number) => string} */
  #address = (offset) => `127.0.0.1:${this.#port + offset}`;

  get brokers() {
    return [1, 2, 3].map(this.#address);
  }

  get authority() {
    return join(this.#certs, 'ca.pem');
  }

  get #login() {
    return this.#secure ? ['--certs', this.#certs] : [];
  }

  /** @param {number} node */
  url(node = 1) {
    return `${this.#secure ? 'https' : 'http'}://${this.#address(3 + node)}`;
  }

  /**
   * @param {number | string} name
   * @param {string} program
   * @param {string[]} args
   * @param {string} readyURL
   */
  async #run(name, program, args, readyURL) {
    const child = spawn(resolve(programs, program), [...args, ...this.#login], { stdio: ['ignore', 'ignore', 'pipe'] });
    let output = '';
    child.stderr.on('data', (data) => (output = (output + String(data)).slice(-4000)));
    this.#processes.set(name, child);
    const web = await request.newContext({ ignoreHTTPSErrors: true });
    await eventually(() => web.get(readyURL, { failOnStatusCode: true })).catch((/** @type {unknown} */ cause) => {
      throw new Error(`${program} ${name} is not ready:\n${output}`, { cause });
    }).finally(() => web.dispose());
  }

  /**
   * @param {number} node
   * @param {string[]} flags
   */
  startNode(node, flags = []) {
    return this.#run(node, 'stela', [
      'serve', '--node', String(node), '--data', join(this.#directory, `node${node}`), '--disk-hang', '1m',
      '--kafka', this.#address(node), '--http', this.#address(3 + node),
      '--peers', [1, 2, 3].map((peer) => `${peer}=${this.#address(6 + peer)}`).join(),
      ...(this.#secure ? ['--auth', 'required'] : []), ...flags,
    ], `${this.url(node)}/health/ready`);
  }

  /**
   * Starts all order services, and returns the gateway's URL.
   * @param {string[]} flags
   */
  async startShop(flags = []) {
    const args = ['up', ...this.#shopFlags, ...flags];
    const origin = `${this.#secure ? 'https' : 'http'}://${this.#address(10)}`;
    if (this.#secure) await this.stela(['cert', '--service', '127.0.0.1,localhost']);
    await this.#run('shop', 'shop', args, `${origin}/readyz`);
    await eventually(async () => {
      const { stock } = await this.api('GET', '/stock', undefined, origin);
      const { status } = await this.api('GET', '/status', undefined, origin);
      if (status !== 'ok' || !stock?.length) throw new Error('the shop has not opened');
    });
    return origin;
  }

  get #shopFlags() {
    return ['-b', this.brokers.join(), '--http', [4, 5, 6].map(this.#address).join(), '--gateway', this.#address(10), '--data', join(this.#directory, 'shop')];
  }

  /**
   * Starts one of the shop's services in a process of its own.
   * @param {'payment' | 'psp'} role
   */
  startRole(role) {
    return this.#run(role, 'shop', ['up', '--role', role, ...this.#shopFlags], `http://${this.#address({ payment: 12, psp: 16 }[role])}/readyz`);
  }

  /** @param {string[]} args */
  shop(args) {
    return promisify(execFile)(join(programs, 'shop'), [...args, ...this.#shopFlags]);
  }

  /**
   * Builds and starts a service in testdata, and returns its URL.
   * @param {string} name
   */
  async startService(name) {
    const [program, address] = [join(this.#directory, name), this.#address(19)];
    await promisify(execFile)('go', ['build', '-o', program, `./testdata/${name}`], { cwd: fileURLToPath(new URL('.', import.meta.url)) });
    await this.#run(name, program, ['--brokers', this.brokers.join(), '--listen', address, '--data', `${program}-data`], `http://${address}/readyz`);
    return `http://${address}`;
  }

  /** @param {number | string} name a node's number, shop, a role or a service */
  async kill(name) {
    const child = this.#processes.get(name);
    this.#processes.delete(name);
    if (child?.exitCode === null && child.kill('SIGKILL')) await once(child, 'exit');
  }

  async stop() {
    await Promise.all([...this.#processes.keys()].map((name) => this.kill(name)));
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /**
   * Runs a command as the administrator, and returns its output.
   * @param {string[]} args
   * @param {string} input
   */
  async stela(args, input = '') {
    const address = args[0] === 'cert' ? [] : ['-b', this.brokers.join(), '--http', this.#address(4)];
    const running = promisify(execFile)(join(programs, 'stela'), [...args, ...address, ...this.#login]);
    running.child.stdin?.end(input);
    return (await running).stdout;
  }

  /** @param {string} name */
  addUser(name) {
    return this.stela(['user', 'set', name], password);
  }

  /**
   * Calls the HTTP API as the administrator, and returns the JSON of its response.
   * @param {string} method
   * @param {string} path below /v1
   * @param {unknown} [body] An array is sent as JSON Lines.
   * @param {string} origin
   */
  async api(method, path, body, origin = this.url()) {
    const isLines = Array.isArray(body) && path.endsWith('/records');
    const headers = {
      'Content-Type': isLines ? 'application/jsonl' : 'application/json',
      ...(this.#secure && { Authorization: `Basic ${btoa(`admin:${password}`)}` }),
    };
    const text = isLines ? body.map((line) => JSON.stringify(line)).join('\n') : JSON.stringify(body);
    const web = await request.newContext({ ignoreHTTPSErrors: true });
    try {
      const response = await web.fetch(`${origin}/v1${path}`, { method, headers, data: text && Buffer.from(text), failOnStatusCode: true });
      return response.status() === 204 ? undefined : await response.json();
    } finally {
      await web.dispose();
    }
  }

  /**
   * Returns a Kafka client of the administrator.
   * @param {string} clientId
   */
  kafka(clientId) {
    process.env.KAFKAJS_NO_PARTITIONER_WARNING = '1';
    const login = this.#secure && {
      ssl: { ca: readFileSync(this.authority) },
      sasl: /** @type {const} */ ({ mechanism: 'scram-sha-256', username: 'admin', password }),
    };
    return new Kafka({ clientId, brokers: this.brokers, logLevel: logLevel.NOTHING, connectionTimeout: 10_000, ...login });
  }
}
