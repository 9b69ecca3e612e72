// The recent history of lags, and what follows from it.

import { sparkline } from './chart.js';
import { h } from './dom.js';
import { duration, plural } from './format.js';
import { badge } from './widgets.js';

/** @import { Point } from './chart.js' */

const maxPoints = 60;
// Consumers commit every five seconds by default, so a shorter history would mistake a tooth of that
// saw for the trend.
const minSpan = 6000;

export class Trends {
  /** @type {Map<string, Point[]>} */
  #histories = new Map();
  /** @type {Map<string, Point[][]>} The history of each partition of a lag, since it last had none. */
  #partitions = new Map();

  /** @param {[name: string, lag: number, partitions?: number[]][]} lags A lag of -1 is unknown. */
  record(lags) {
    const at = Date.now();
    const known = lags.filter(([, lag]) => lag >= 0);
    this.#histories = new Map(known.map(([name, lag]) => [name, [...this.points(name).slice(1 - maxPoints), [at, lag]]]));
    this.#partitions = new Map(known.map(([name, , partitions = []]) => {
      const before = this.#partitions.get(name);
      const kept = before?.length === partitions.length ? before : [];
      return [name, partitions.map((lag, i) => (lag > 0 ? [...(kept[i] ?? []).slice(1 - maxPoints), [at, lag]] : []))];
    }));
  }

  /** @param {string} name */
  points(name) {
    return this.#histories.get(name) ?? [];
  }

  /** @param {string} name */
  sparkline(name) {
    return this.points(name).length > 1 && sparkline(this.points(name));
  }

  /**
   * Says when the lag reaches 0 if it keeps its course. The slowest partition decides that.
   * @param {string} name
   */
  outlook(name) {
    const points = this.points(name);
    const [first, last] = [points[0], points.at(-1)];
    if (!first || !last) return '';
    if (last[1] === 0) return badge('caught up', 'good');
    if (last[0] - first[0] < minSpan) return h('span', { class: 'muted' }, 'measuring…');
    const slope = slopeOf(points);
    if (Math.abs(slope) * (last[0] - first[0]) < 1) return badge('steady lag');
    if (slope > 0) return badge('falling behind', 'warn');
    const times = (this.#partitions.get(name) ?? []).filter((partition) => spanOf(partition) >= minSpan).map(timeLeft);
    const stuck = times.filter((time) => time === Infinity).length;
    if (stuck > 0) return badge(`not in ${plural(stuck, 'partition')}`, 'warn');
    return badge(`in ${duration(Math.max(1000, timeLeft(points), ...times))}`, 'info');
  }
}

/** @param {Point[]} points */
function spanOf(points) {
  return (points.at(-1)?.[0] ?? 0) - (points[0]?.[0] ?? 0);
}

/**
 * Returns the milliseconds until a lag reaches 0, or Infinity if it is not shrinking.
 * @param {Point[]} points
 */
function timeLeft(points) {
  const slope = slopeOf(points);
  return slope * spanOf(points) > -1 ? Infinity : (points.at(-1)?.[1] ?? 0) / -slope;
}

/**
 * Returns the slope of the least-squares line through points.
 * @param {Point[]} points
 */
function slopeOf(points) {
  /** @param {(point: Point) => number} valueOf */
  const mean = (valueOf) => points.reduce((sum, point) => sum + valueOf(point), 0) / points.length;
  const [meanTime, meanLag] = [mean(([at]) => at), mean(([, lag]) => lag)];
  return mean(([at, lag]) => (at - meanTime) * (lag - meanLag)) / mean(([at]) => (at - meanTime) ** 2);
}
