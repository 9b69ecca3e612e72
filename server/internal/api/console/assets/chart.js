// Line charts of the last minutes.

import { h, svg } from './dom.js';

/** @typedef {[at: number, value: number]} Point A value that is NaN leaves a gap. */
/** @typedef {{ name: string, points: Point[] }} Series */

const [width, height] = [300, 100];
const minSpan = 30_000;

/**
 * Returns the runs of points without a gap, as the coordinates of a drawing.
 * @param {Point[]} points
 * @param {number} span of the time axis, which ends with the last point
 * @param {number} top of the value axis
 */
function runsOf(points, span, top) {
  const end = points.at(-1)?.[0] ?? 0;
  /** @type {Point[][]} */
  const runs = [[]];
  for (const [at, value] of points) {
    if (Number.isNaN(value)) runs.push([]);
    else runs.at(-1)?.push([width * (1 - (end - at) / span), height * (1 - value / top)]);
  }
  return runs.filter((run) => run.length > 0);
}

/** @param {Point[]} run */
function lineOf(run) {
  return `M${run.map(([x, y]) => `${x.toFixed(1)},${y.toFixed(1)}`).join('L')}h0`; // The last step makes a single point a dot.
}

/** @param {Point[]} points */
function spanOf(points) {
  return (points.at(-1)?.[0] ?? 0) - (points[0]?.[0] ?? 0);
}

/**
 * Returns the first of 1, 2, 5, 10 and so on that is above all values.
 * @param {Point[]} points
 */
function topOf(points) {
  const most = Math.max(0, ...points.map(([, value]) => value || 0)) || 1;
  const power = 10 ** Math.floor(Math.log10(most));
  return power * ([1, 2, 5].find((step) => step * power > most) ?? 10);
}

/**
 * @param {string} title
 * @param {Series[]} series
 * @param {(value: number) => string} format
 * @param {number} [top]
 */
export function chart(title, series, format, top = topOf(series.flatMap(({ points }) => points))) {
  const span = Math.max(minSpan, ...series.map(({ points }) => spanOf(points)));
  const lines = series.map(({ points }, i) => svg('g', { class: `color-${i % 5}` }, runsOf(points, span, top).map((run) => [
    series.length <= 2 && svg('path', { class: 'area', d: `${lineOf(run)}V${height}H${run[0]?.[0]}z` }),
    svg('path', { class: 'line', d: lineOf(run) }),
  ])));
  const legend = series.map(({ name, points }, i) => {
    const value = points.at(-1)?.[1] ?? NaN;
    return h('li', { class: `color-${i % 5}` }, `${name} `, h('b', {}, Number.isNaN(value) ? '–' : format(value)));
  });
  const grid = svg('path', { class: 'grid', d: `M0,0H${width}M0,${height / 2}H${width}M0,${height}H${width}` });
  return h(
    'figure',
    { class: 'card chart', 'aria-label': title },
    h('figcaption', {}, h('h2', {}, title), h('ul', {}, legend)),
    h('small', {}, format(top)),
    svg('svg', { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' }, grid, lines),
    h('small', { class: 'axis' }, h('span', {}, `${Math.round(span / 1000)} s ago`), h('span', {}, 'now')),
  );
}

/** @param {Point[]} points */
export function sparkline(points) {
  // It shows the change, which an axis from 0 would hide in a large value. No change is a line in the middle.
  const values = points.map(([, value]) => value).filter((value) => !Number.isNaN(value));
  const [least, most] = [Math.min(...values), Math.max(...values)];
  const scaled = points.map(([at, value]) => /** @type {Point} */ ([at, most > least ? (value - least) / (most - least) : value - least + 0.5]));
  const lines = runsOf(scaled, spanOf(points) || 1, 1).map((run) => svg('path', { class: 'line', d: lineOf(run) }));
  return svg('svg', { class: 'sparkline color-0', viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' }, lines);
}
