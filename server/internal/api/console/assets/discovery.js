// Finds the services that the user may see, from their topics of checkpoints and their groups.

import { get, path, urlOf } from './api.js';
import { CheckpointTopic, maxSilence } from './checkpoints.js';
import { visible } from './dom.js';
import { Problem, request } from './request.js';

/** @import { Checkpoint, Instance } from './checkpoints.js' */
/** @import { Group, GroupSummary, Topic, TopicSummary } from './types.js' */

/**
 * @typedef {object} Service
 * @property {string} name
 * @property {string} topic is '' for a read model
 * @property {string} source of the records that an entity writes
 * @property {Map<string, string[]>} reads has the event types of each input topic; an empty list stands for all
 * @property {Instance[]} live
 * @property {number} unnamed counts the members of its group that write no status
 * @property {boolean} isDown is set only on evidence
 * @property {Instance[]} latest are the live instances, or else the last that ran
 * @property {Checkpoint[]} checkpoints
 * @property {GroupSummary} [group] if the user may describe it
 */

/**
 * @typedef {object} Survey
 * @property {Service[]} services
 * @property {string[]} forbidden topics of checkpoints, which the user may only describe
 * @property {number} now on the node's clock, since that of a browser may be wrong by minutes
 */

const suffix = '-checkpoints';
const permissionLifetime = 15_000;

export class Discovery {
  #signal;
  #needsCheckpoints;
  /** @type {Map<string, CheckpointTopic>} */
  #topics = new Map();
  /** @type {Map<string, { at: number, mayRead: boolean }>} */
  #permissions = new Map();
  /** @type {Set<string>} The topics that the user may describe. */
  #listed = new Set();

  /**
   * @param {AbortSignal} signal
   * @param {(service: string) => boolean} needsCheckpoints The checkpoints of other services are incomplete.
   */
  constructor(signal, needsCheckpoints) {
    this.#signal = signal;
    this.#needsCheckpoints = needsCheckpoints;
  }

  /** @returns {Promise<Survey>} */
  async survey() {
    const response = await request(urlOf('/topics', { view: 'summary' }), { signal: this.#signal });
    const now = Date.parse(response.headers.get('Date') ?? '') || Date.now();
    /** @type {{ topics: TopicSummary[] }} */
    const { topics } = await response.json();
    this.#listed = new Set(topics.map((t) => t.name));
    const names = topics.filter((t) => t.name.endsWith(suffix) && t.partitions === 1 && t.compacted).map((t) => t.name);
    const opened = await Promise.all(names.map((name) => this.#update(name)));
    const readable = opened.filter((topic) => topic !== undefined);
    this.#topics = new Map(readable.map((topic) => [topic.name, topic]));
    // The groups are read last, so that an instance which has just reported its partitions is among the members.
    /** @type {{ groups: GroupSummary[] }} */
    const { groups } = readable.length > 0 ? await get('/groups', {}, this.#signal) : { groups: [] };
    const services = await Promise.all(readable.map((topic) => this.#serviceOf(topic, groups, now)));
    return { services: services.filter((service) => service !== undefined).sort((a, b) => a.name.localeCompare(b.name)), forbidden: names.filter((_, i) => !opened[i]), now };
  }

  /**
   * Asks for the permission instead of trying a read, because the audit log records each denial.
   * @param {string} name of a topic
   */
  async mayRead(name) {
    if (!this.#listed.has(name)) return false;
    const known = this.#permissions.get(name);
    if (known && Date.now() - known.at < permissionLifetime) return known.mayRead;
    const topic = await this.topic(name);
    const mayRead = topic?.operations.includes('Read') ?? false;
    this.#permissions.set(name, { at: Date.now(), mayRead });
    return mayRead;
  }

  /**
   * @param {string} name
   * @returns {Promise<Topic | undefined>}
   */
  topic(name) {
    return this.#optional(path`/topics/${name}`);
  }

  /**
   * Returns undefined for what is forbidden or gone.
   * @template Body
   * @param {string} route
   * @returns {Promise<Body | undefined>}
   */
  async #optional(route) {
    try {
      return await get(route, {}, this.#signal);
    } catch (error) {
      if (isAbsence(error)) return undefined;
      throw error;
    }
  }

  /** @param {string} name */
  async #update(name) {
    if (!await this.mayRead(name)) return undefined;
    const topic = this.#topics.get(name) ?? new CheckpointTopic(name, this.#signal, this.#needsCheckpoints);
    try {
      await topic.update();
      return topic;
    } catch (error) {
      if (!isAbsence(error)) throw error;
      this.#permissions.delete(name);
      return undefined;
    }
  }

  /**
   * @param {CheckpointTopic} topic
   * @param {GroupSummary[]} groups
   * @param {number} now
   * @returns {Promise<Service | undefined>}
   */
  async #serviceOf(topic, groups, now) {
    const { instances, checkpoints } = topic;
    const declared = instances[0] ?? topic.declaration;
    if (!declared) return undefined;
    const group = groups.find((g) => g.name === declared.group && g.members !== undefined);
    let live = instances.filter((i) => i.state !== 'stopped' && now - i.at < maxSilence);
    let unnamed = 0;
    if (group && group.members !== live.length) { // The group notices a crash sooner than the silence shows it.
      /** @type {Group | undefined} */
      const details = await this.#optional(path`/groups/${group.name}`);
      const clients = details?.members.map((member) => member.clientId);
      if (clients) live = instances.filter((i) => i.state !== 'stopped' && (clients.some((c) => c.includes(i.id)) || (live.includes(i) && i.partitions.length === 0)));
      unnamed = clients?.filter((c) => !instances.some((i) => c.includes(i.id))).length ?? 0;
    }
    const name = declared.service || topic.name.slice(0, -suffix.length);
    return {
      name, source: instances[0]?.source || `/services/${name}`,
      topic: declared.topic, reads: declared.reads, live, unnamed, checkpoints, group,
      isDown: live.length + unnamed === 0 && (instances.length > 0 || group !== undefined),
      latest: live.length > 0 ? live : lastToRun(instances),
    };
  }
}

/** @param {unknown} error */
function isAbsence(error) {
  return error instanceof Problem && [403, 404].includes(error.status);
}

/**
 * Leaves out the instances that others have replaced, whose figures would count twice.
 * @param {Instance[]} instances the newest first
 */
function lastToRun(instances) {
  return instances.filter((instance, i) => i === 0 || (instance.partitions.length > 0 && instances.slice(0, i).every((newer) => (
    newer.at - instance.at < maxSilence && !newer.partitions.some((partition) => instance.partitions.includes(partition))
  ))));
}

/**
 * Returns a command of a service's program, for a shell. The log does not know the program's name.
 * @param {Instance | undefined} instance
 * @param {string[]} words
 */
export function commandOf(instance, ...words) {
  const address = instance?.address.replace(/^(0\.0\.0\.0|\[::\])?(?=:\d+$)/, () => instance.host); // It may listen on all interfaces.
  return ['PROGRAM', ...words, '--service', address || 'HOST:PORT'].map(quote).join(' ');
}

/**
 * A page shows invisible characters as escapes, which a shell reads back only between $' and '.
 * @param {string} word
 */
function quote(word) {
  if (/^[\w.:/@=+-]+$/.test(word)) return word;
  if (visible(word) === word && !/[\n\t]/.test(word)) return `'${word.replaceAll("'", String.raw`'\''`)}'`;
  const bytes = (/** @type {string} */ c) => [...new TextEncoder().encode(c)].map((b) => `\\x${b.toString(16).padStart(2, '0')}`);
  return `$'${[...word].map((c) => (visible(c) === c && !/[\n\t'\\]/.test(c) ? c : bytes(c).join(''))).join('')}'`;
}

/**
 * Returns one command for each action on a call or a timer.
 * @param {Instance | undefined} instance
 * @param {string} kind
 * @param {{ stream?: string, key: string }} effect
 */
export function effectCommands(instance, kind, { stream, key }) {
  const actions = kind === 'timer' ? [['timers', 'move', '--to', '+1h'], ['timers', 'cancel']]
    : [['calls', 'retry'], ['calls', 'give-up']];
  const choice = [...(stream ? ['--stream', stream] : []), '--key', key];
  return actions.map((words) => commandOf(instance, ...words, ...choice, '--reason', 'TEXT'));
}

/**
 * Returns one command for each action on a parked record.
 * @param {Instance | undefined} instance
 * @param {{ topic: string, partition: number, offset: number }} position
 */
export function parkedCommands(instance, { topic, partition, offset }) {
  const choice = ['--topic', topic, '--partition', String(partition), '--offset', String(offset)];
  // A program with a single service rejects this flag.
  const component = instance?.isComponent ? ['--component', instance.service] : [];
  return [['replay'], ['drop', ...choice]].map((words) => commandOf(instance, 'parked', ...words, ...component));
}
