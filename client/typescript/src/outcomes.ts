// Sends the outcomes of a worker's jobs to the queue, several in one request.

import { atMost } from './clock.js';
import { RejectedError } from './errors.js';

/** A request stays within the nodes' limits, even if each receipt has an error of the greatest length. */
const maxReceipts = 100;
/** A request that takes more milliseconds than this does not delay the next one any further. */
const patience = 50;

type Outcome = 'accept' | 'release' | 'reject' | 'return';
/** A receipt's values in the request's members of these names. */
type Details = { errors?: string; retryAfter?: number };
type Settlement = { receipt: string; outcome: Outcome; details?: Details };

/** An outcome never waits for other jobs. Only those that arrive during a request gather for the next one. */
export class Outcomes {
  /** The requests that have not ended, including one that has yet to begin. */
  readonly pending = new Set<Promise<void>>();
  /** The latest request will send them. The array is empty if that request has begun. */
  #gathered: Settlement[] = [];
  #latest = Promise.resolve();

  constructor(private acknowledge: (body: object) => Promise<void>, private warn: (message: string) => void) {}

  /** Resolves once the queue has the outcome, or after a warning. */
  settle(receipt: string, outcome: Outcome, details?: Details): Promise<void> {
    if (this.#gathered.length % maxReceipts === 0) {
      const previous = this.#gathered.length === 0 && this.pending.has(this.#latest) ? atMost(patience, this.#latest) : Promise.resolve();
      const batch: Settlement[] = (this.#gathered = []);
      const sent: Promise<void> = previous.then(async () => {
        if (this.#gathered === batch) this.#gathered = [];
        await this.#send(batch);
        this.pending.delete(sent);
      });
      this.pending.add((this.#latest = sent));
    }
    this.#gathered.push({ receipt, outcome, details });
    return this.#latest;
  }

  async #send(batch: Settlement[]): Promise<void> {
    const body: Partial<Record<Outcome, string[]> & Record<keyof Details, Record<string, unknown>>> = {};
    for (const { receipt, outcome, details } of batch) {
      (body[outcome] ??= []).push(receipt);
      for (const name of ['errors', 'retryAfter'] as const) if (details?.[name] !== undefined) (body[name] ??= {})[receipt] = details[name];
    }
    try {
      await this.acknowledge(body);
    } catch (error) {
      // A stale receipt does not affect the others, but any other rejection concerns the whole request.
      const status = error instanceof RejectedError && error.kind !== 'stale-receipt' ? error.status : 0;
      const { receipt, details } = batch[0]!;
      if (status && batch.length > 1) {
        await Promise.all(batch.map((one) => this.#send([one])));
      } else if (status === 400 && details?.retryAfter !== undefined) { // The record would expire first, so the back-off applies.
        await this.#send([{ receipt, outcome: 'release' }]);
      } else {
        this.warn(`stela: ${batch.length > 1 ? 'messages' : 'a message'} may be delivered again: ${error}`);
      }
    }
  }
}
