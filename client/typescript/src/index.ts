export { Client } from './client.js';
export { ConflictError, OutcomeUnknownError, RejectedError, StelaError, UnavailableError } from './errors.js';
export type { Expected, NewEvent, StoredEvent } from './events.js';
export type { SendOptions } from './jobs.js';
export type { ClientOptions } from './options.js';
export type { Appended, Handled, Stream } from './stream.js';
export type { Batch, Condition, CreateOptions, Filter, Query, Topic } from './topic.js';
export { Reject, type Handler, type Message, type ReceivedMessage, type WorkOptions } from './worker.js';
