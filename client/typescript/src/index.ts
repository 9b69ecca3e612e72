export { Client, type ClientOptions } from './client.js';
export { ConflictError, OutcomeUnknownError, RejectedError, StelaError, UnavailableError } from './errors.js';
export type { Expected, NewEvent, StoredEvent } from './events.js';
export type { Appended, Handled, Stream } from './stream.js';
export type { Batch, Condition, Filter, Query, Topic } from './topic.js';
export { Reject, type Handler, type Message, type WorkOptions } from './worker.js';
