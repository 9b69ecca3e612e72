// The overview: the cluster's health, its traffic and its nodes.

import { get } from './api.js';
import { chart } from './chart.js';
import { h, patch } from './dom.js';
import { bytes, count, duration, plural } from './format.js';
import { emptyState } from './parts.js';
import { badge, notice, section, table } from './widgets.js';

/** @import { Point } from './chart.js' */
/** @import { Page } from './page.js' */
/** @import { Health, NodeHealth } from './types.js' */
/** @typedef {{ at: number, health: Health }} Sample */

const interval = 2000;
const chartSpan = 300_000;

/** @type {Sample[]} These outlive the view, so that its charts are not empty on a return. */
let samples = [];

/** @param {Page} page */
export function overviewView(page) {
  page.setTitle('Overview');
  if (!page.viewer.operations.includes('Describe')) {
    page.show(emptyState('The state of the cluster needs the permission Describe on it. An administrator grants that with:', 'stela acl allow USER describe --cluster'));
    return;
  }
  page.poll(interval, async () => {
    /** @type {Health} */
    const health = await get('/cluster/health', {}, page.signal);
    const at = Date.now();
    samples = [...samples.filter((sample) => at - sample.at < chartSpan), { at, health }];
    const tone = /** @type {const} */ ({ healthy: 'good', degraded: 'warn', unavailable: 'bad' })[health.status];
    patch(
      page.body,
      notice(tone, health.summary, health.nextStep ?? `${plural(health.topics, 'topic')} with ${plural(health.partitions, 'partition')}.`),
      charts(health),
      section('Nodes', nodesTable(health)),
      section('Shards', shardsTable(health)),
    );
  });
}

/**
 * Returns a point for each interval between two samples.
 * @param {(increase: (counter: (node: NodeHealth) => number) => number, seconds: number) => number} valueOf
 * @returns {Point[]}
 */
function perInterval(valueOf) {
  return samples.flatMap(({ at, health }, i) => {
    const before = samples[i - 1];
    if (!before) return [];
    /** @param {(node: NodeHealth) => number} counter A node that was down or has restarted counts as 0. */
    const increase = (counter) => health.nodes.reduce((sum, node) => {
      const earlier = before.health.nodes.find((other) => other.node === node.node);
      return sum + (earlier?.writes ? Math.max(0, counter(node) - counter(earlier)) : 0);
    }, 0);
    return [/** @type {Point} */ ([at, valueOf(increase, (at - before.at) / 1000)])];
  });
}

/**
 * Interpolates a quantile within its bucket, as Prometheus does. It is NaN without any request.
 * @param {number[]} bounds
 * @param {number[]} buckets
 * @param {number} share
 */
function quantile(bounds, buckets, share) {
  let rank = share * buckets.reduce((sum, n) => sum + n, 0);
  for (const [i, n] of buckets.entries()) {
    const low = bounds[i - 1] ?? 0;
    if (n > 0 && rank <= n) return low + (((bounds[i] ?? low) - low) * rank) / n;
    rank -= n;
  }
  return NaN;
}

/** @param {Health} health */
function charts({ nodes, latencyBounds }) {
  /** @param {'receivedBytes' | 'sentBytes'} counter */
  const rate = (counter) => perInterval((increase, seconds) => increase((node) => node[counter]) / seconds);
  /** @param {number} share */
  const latency = (share) => perInterval((increase) => {
    const buckets = [...latencyBounds, Infinity].map((_, i) => increase((node) => node.writes?.[i] ?? 0));
    return 1000 * quantile(latencyBounds, buckets, share);
  });
  const disks = nodes.map(({ node }) => ({
    name: `node ${node}`,
    points: samples.map(({ at, health }) => /** @type {Point} */ ([at, 100 * usedShare(health.nodes.find((other) => other.node === node))])),
  }));
  return h(
    'div',
    { class: 'charts' },
    chart('Throughput', [{ name: 'in', points: rate('receivedBytes') }, { name: 'out', points: rate('sentBytes') }], (value) => `${bytes(value)}/s`),
    chart('Write latency', [{ name: 'p50', points: latency(0.5) }, { name: 'p99', points: latency(0.99) }], duration),
    chart('Disk used', disks, (value) => `${Math.round(value)} %`, 100),
  );
}

/** @param {NodeHealth} [node] */
function usedShare(node) {
  return node?.diskBytes ? 1 - node.freeBytes / node.diskBytes : NaN;
}

/**
 * @param {NodeHealth} node
 * @param {Health['shards']} shards
 */
function shardsLed({ node }, shards) {
  return shards.filter((shard) => shard.leader === node).length;
}

/**
 * Shows how far a node is in joining, draining or leaving. A draining node keeps its votes, so the
 * shards that it leads tell its progress.
 * @param {NodeHealth} node
 * @param {Health['shards']} shards
 */
function change(node, shards) {
  if (!node.role) return undefined;
  const part = node.role === 'draining' ? `leads ${shardsLed(node, shards)}` : `votes in ${node.votes}`;
  return h('div', { class: 'muted' }, badge(node.role, 'info'), ` ${part} of ${plural(shards.length, 'shard')}`);
}

/** @param {Health} health */
function nodesTable({ nodes, shards }) {
  const tones = /** @type {const} */ ({ ready: 'good', 'not-ready': 'warn', unreachable: 'bad' });
  return table([
    { title: 'Node', cell: (n) => n.node },
    { title: 'State', cell: (n) => [badge(n.state.replace('-', ' '), tones[n.state]), problems(n), change(n, shards)] },
    { title: 'Console', minor: true, cell: (n) => n.http && h('a', { href: `//${n.http}/console` }, n.http) },
    { title: 'Version', minor: true, cell: (n) => n.version },
    { title: 'Shards led', numeric: true, cell: (n) => shardsLed(n, shards) },
    { title: 'Round trip', numeric: true, minor: true, cell: (n) => seconds(n.roundTripSeconds) },
    { title: 'Lag', numeric: true, minor: true, cell: (n) => seconds(n.lagSeconds) },
    { title: 'Disk free', numeric: true, cell: (n) => (n.diskBytes ? bytes(n.freeBytes) : '–') },
  ], nodes);
}

/** @param {number} [value] */
function seconds(value) {
  return value === undefined ? '–' : duration(1000 * value);
}

/** @param {NodeHealth} node */
function problems({ problem, warnings = [] }) {
  const text = [problem, ...warnings].filter(Boolean).join('; ');
  return text && h('div', { class: 'muted' }, text);
}

/** @param {Health} health */
function shardsTable({ nodes, shards }) {
  return table([
    { title: 'Shard', cell: (s) => (s.shard === 0 ? '0 (metadata)' : s.shard) },
    { title: 'Leader', cell: (s) => (s.leader < 0 ? badge('none', 'bad') : `node ${s.leader}`) },
    { title: 'In sync', cell: (s) => badge(`${s.inSync.length} of ${nodes.length}`, s.inSync.length < nodes.length ? 'warn' : 'good') },
    { title: 'Term', numeric: true, minor: true, cell: (s) => s.term },
    { title: 'Partitions', numeric: true, cell: (s) => (s.shard === 0 ? '–' : count(s.partitions)) },
  ], shards);
}
