// Gives the tests control of the client's clocks, so that a slow machine changes no result.

const { performance } = require('node:perf_hooks');
const callbacks = require('node:timers');
const timers = require('node:timers/promises');
const threads = require('node:worker_threads');
const clock = require('../../build/src/clock.js');

afterEach(() => jest.restoreAllMocks());

/** Stops the time by which the client measures timeouts and locks. */
function stopTime() {
  let now = performance.now();
  const reading = jest.spyOn(performance, 'now').mockImplementation(() => now);
  return { skip: (milliseconds) => (now += milliseconds), resume: () => reading.mockRestore() };
}

/** Makes a worker wait for its acknowledgements, however long they take. */
function waitWithoutLimit() {
  jest.spyOn(clock, 'atMost').mockImplementation((_, promise) => promise);
}

/** Returns a function that ends the pauses that are under way, as timers do after a blocked event loop. */
function watchPauses() {
  const [{ setTimeout: pause }, ends] = [timers, []];
  jest.spyOn(timers, 'setTimeout').mockImplementation((...args) => Promise.race([pause(...args), new Promise((end) => ends.push(end))]));
  return () => ends.splice(0).forEach((end) => end());
}

/** Returns a function that runs the latest timer with a delay at once. */
function watchTimers() {
  const { mock } = jest.spyOn(callbacks, 'setTimeout');
  return (delay) => {
    const i = mock.calls.findLastIndex((call) => call[1] === delay);
    callbacks.clearTimeout(mock.results[i].value);
    mock.calls[i][0]();
  };
}

/** Runs in the keeper's thread, after its program. */
function observe() {
  const { parentPort, workerData: { time, reported, renewed } } = require('node:worker_threads');
  const { prototype } = require('node:http').ClientRequest;
  const { end } = prototype;
  globalThis.performance.now = () => Atomics.load(time, 0);
  parentPort.on('message', ({ reports }) => Atomics.add(reported, 0, reports.length));
  prototype.end = function (body) {
    this.on('response', ({ statusCode }) => {
      if (statusCode === 200) Atomics.add(renewed, 0, JSON.parse(body).renew.length);
      Atomics.notify(renewed, 0);
    });
    return end.call(this, body);
  };
}

/** Stops the time in the thread that keeps the locks, and counts what that thread does. */
function watchKeeper() {
  const [time, reported, renewed] = Array.from({ length: 3 }, () => new Int32Array(new SharedArrayBuffer(4)));
  const { Worker } = threads;
  jest.spyOn(threads, 'Worker').mockImplementation((program, options) =>
    new Worker(`${program}(${observe})();`, { ...options, workerData: { time, reported, renewed } }));
  return {
    reportedLocks: () => Atomics.load(reported, 0),
    /** Skips some time, and blocks the event loop until the node has responded. It returns how many locks the node has renewed. */
    blockFor(milliseconds) {
      Atomics.add(time, 0, milliseconds);
      while (Atomics.wait(renewed, 0, 0, 50_000) === 'ok');
      return Atomics.exchange(renewed, 0, 0);
    },
  };
}

module.exports = { stopTime, waitWithoutLimit, watchKeeper, watchPauses, watchTimers };
