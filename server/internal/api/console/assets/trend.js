// The recent history of lags, and what follows from it.

import { sparkline } from './chart.js';
import { h } from './dom.js';
import { duration, plural } from './format.js';
import { badge } from './widgets.js';

/** @import { Point } from './chart.js' */

/**
 * A Lane is the progress in one partition.
 * @typedef {object} Lane
 * @property {number} done grows with the work, as a committed offset does
 * @property {number} lag
 * @property {number} age of the oldest unread record in milliseconds, or -1 if nothing waits
 */
/** @typedef {Lane & { at: number }} Sample */

const maxPoints = 60;
// Consumers commit every five seconds by default, so their lag is a saw with teeth of that width.
const commitInterval = 5000;
// An offset that stands still for this long has missed a commit, whenever the page has looked.
const missedCommit = 8000;
// A consumer keeps up while no record waits for longer.
const acceptableWait = 3 * commitInterval;

export class Trends {
  /** @type {Map<string, Point[]>} */
  #histories = new Map();
  /** @type {Map<string, Sample[][]>} The history of each lane of a lag. */
  #lanes = new Map();

  /** @param {[name: string, lag: number, lanes?: Lane[]][]} lags A lag of -1 is unknown. */
  record(lags) {
    const at = Date.now();
    const known = lags.filter(([, lag]) => lag >= 0);
    this.#lanes = new Map(known.map(([name, , lanes = []]) => {
      const before = this.#lanes.get(name);
      // A lag of 0 may come without lanes, and is still evidence that each of them was done.
      const idle = before?.length === 0 ? this.points(name).slice(-1).map(([at]) => ({ at, done: -1, lag: 0, age: -1 })) : [];
      return [name, lanes.map((lane, i) => [...((before?.length === lanes.length && before[i]) || idle).slice(1 - maxPoints), { ...lane, at }])];
    }));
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
   * Says how the consumers are doing. The worst partition decides that.
   * @param {string} name
   * @param {HTMLElement | false} [doubt] says what the lag leaves out, and takes the place of good news
   */
  outlook(name, doubt) {
    const lag = this.points(name).at(-1)?.[1];
    if (lag === undefined) return '';
    const lanes = this.#lanes.get(name) ?? [];
    const verdicts = lanes.map(judge);
    if (lag === 0 || verdicts.every(({ state }) => state === 'idle')) return doubt || badge('caught up', 'good');
    for (const state of /** @type {const} */ (['stuck', 'falling', 'unknown', 'steady', 'gaining'])) {
      const found = verdicts.filter((verdict) => verdict.state === state);
      if (found.length === 0) continue;
      const time = duration(Math.max(1000, ...found.map((verdict) => verdict.ms)));
      if (state === 'stuck') return h('span', {}, badge(lanes.length > 1 ? `stuck in ${plural(found.length, 'partition')}` : 'stuck', 'bad'), ' ', h('span', { class: 'muted' }, `oldest ${time}`));
      if (state === 'falling') return badge('falling behind', 'warn');
      if (state === 'unknown') return h('span', { class: 'muted' }, 'measuring…');
      return state === 'steady' ? badge(`${time} behind`, 'warn') : badge(`in ${time}`, 'info');
    }
    return doubt || badge('keeping up', 'good');
  }
}

/**
 * Returns the state of a lane, with the time until it catches up if it is gaining, and otherwise with its wait.
 * @param {Sample[]} samples
 * @returns {{ state: 'idle' | 'keeping' | 'stuck' | 'falling' | 'unknown' | 'steady' | 'gaining', ms: number }}
 */
function judge(samples) {
  const now = samples.at(-1);
  if (!now || now.age < 0) return { state: 'idle', ms: 0 };
  // The page has seen these records wait itself, which also counts if they have no timestamps.
  const waiting = samples.slice(samples.findLastIndex((s) => s.age < 0 || s.done + s.lag <= now.done) + 1);
  const seenWait = now.at - (waiting[0]?.at ?? now.at);
  const ms = Math.max(now.age, seenWait);
  const still = now.at - (waiting.find((s) => s.done === now.done)?.at ?? now.at);
  if (still >= missedCommit && ms >= acceptableWait) return { state: 'stuck', ms };
  // Only the looks that follow a commit show the lag at the bottom of the saw.
  const commits = samples.filter((s, i) => i > 0 && s.done > (samples[i - 1]?.done ?? Infinity));
  const wasDone = waiting.length < samples.length;
  if (wasDone ? seenWait < acceptableWait : commits.length > 0 && ms < acceptableWait) return { state: 'keeping', ms };
  const [first, last] = [commits[0], commits.at(-1)];
  if (!first || !last || last.at - first.at < commitInterval) return { state: 'unknown', ms };
  const [span, change] = [last.at - first.at, last.lag - first.lag];
  const tooth = ((last.done - first.done + change) * commitInterval) / span;
  if (change < -tooth) return { state: 'gaining', ms: (now.lag * span) / -change };
  return { state: change > tooth ? 'falling' : 'steady', ms };
}
