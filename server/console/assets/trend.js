// The recent history of lags, and what follows from it.

import { sparkline } from './chart.js';
import { h } from './dom.js';
import { duration } from './format.js';
import { badge } from './widgets.js';

/** @import { Point } from './chart.js' */

const maxPoints = 60;
// Consumers commit every five seconds by default, so a shorter history would mistake a tooth of that
// saw for the trend.
const minSpan = 6000;

export class Trends {
  /** @type {Map<string, Point[]>} */
  #histories = new Map();

  /** @param {[name: string, lag: number][]} lags A lag of -1 is unknown. */
  record(lags) {
    const at = Date.now();
    const known = lags.filter(([, lag]) => lag >= 0);
    this.#histories = new Map(known.map(([name, lag]) => [name, [...this.points(name).slice(1 - maxPoints), [at, lag]]]));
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
   * Says when the lag reaches 0 if it keeps its course.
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
    return slope < 0 ? badge(`in ${duration(Math.max(1000, last[1] / -slope))}`, 'info') : badge('falling behind', 'warn');
  }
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
