// The bodies of the HTTP API that the console reads, as server/internal/api/httpapi/openapi.yaml specifies them.

export interface Self {
  principal: string;
  authentication: boolean;
  operations: string[];
  createsTopics: boolean;
  readsAuditLog: boolean;
  cluster: string;
  node: number;
  kafka?: string;
  otherNodes: string[];
}

export interface NodeHealth {
  node: number;
  state: 'ready' | 'not-ready' | 'unreachable';
  problem?: string;
  warnings?: string[];
  role?: 'joining' | 'draining' | 'leaving';
  votes: number;
  roundTripSeconds?: number;
  lagSeconds?: number;
  http?: string;
  version?: string;
  diskBytes: number;
  freeBytes: number;
  receivedBytes: number;
  sentBytes: number;
  writes?: number[];
}

export interface Health {
  status: 'healthy' | 'degraded' | 'unavailable';
  summary: string;
  nextStep?: string;
  topics: number;
  partitions: number;
  latencyBounds: number[];
  nodes: NodeHealth[];
  shards: { shard: number; leader: number; term: number; inSync: number[]; partitions: number }[];
}

export interface TopicSummary {
  name: string;
  partitions: number;
  records: number;
  bytes?: number;
  coldBytes?: number;
  tiered?: boolean;
  closed?: boolean;
  eventStore?: boolean;
  compacted?: boolean;
  internal?: boolean;
}

export interface Setting {
  name: string;
  value: string | null;
  set: boolean;
  inherited?: boolean;
  readOnly: boolean;
  documentation: string;
}

export interface Partition {
  partition: number;
  shard: number;
  leader: number;
  replicas: number[];
  inSync: number[];
  firstOffset: number;
  nextOffset: number;
}

export interface Loss {
  config: 'retention.ms' | 'retention.bytes' | 'cleanup.policy';
  limit?: number;
  records: number;
}

export interface Topic {
  id: string;
  name: string;
  summary: TopicSummary;
  partitions: Partition[];
  settings: Setting[];
  operations: string[];
}

export interface Header {
  name?: string;
  nameBase64?: string;
  value?: string | null;
  valueBase64?: string;
}

/** A key or value that names a schema. It has either a text or an error. */
export interface Decoded {
  schemaId: number;
  format?: 'AVRO' | 'PROTOBUF' | 'JSON';
  text?: string;
  error?: string;
}

/** What a record has, apart from its position. */
export interface Contents {
  key?: string | null;
  keyBase64?: string;
  value?: string | null;
  valueBase64?: string;
  keyDecoded?: Decoded;
  valueDecoded?: Decoded;
  headers: Header[];
}

export interface StoredRecord extends Contents {
  partition: number;
  offset: number;
  time?: string;
  transaction?: 'open' | 'committed' | 'aborted';
  clippedFrom?: number;
}

export interface RecordsPage {
  records: StoredRecord[];
  start: string;
  next: string;
  revision: string;
  scanned: number;
  remaining: number;
  unsealed?: string;
  undecoded?: string;
  undecodedRecords?: number;
  hint?: string;
}

export interface StoryRecord extends StoredRecord {
  topic: string;
  revision: string;
}

export interface StoryPage {
  records: StoryRecord[];
  next?: string;
  scanned: number;
  topics: number;
  topicsHidden?: boolean;
  topicsLeft: number;
  partial: boolean;
  follow: { hasStreams: boolean; searched: boolean; topicsBehind: number; topicsUnfollowed: number };
}

export interface Stream {
  key: string;
  keyBase64?: string;
  version: number;
}

export interface StreamEvent {
  sequence: string;
  type?: string;
  time?: string;
  '@record': StoredRecord;
}

export interface Span {
  topic: string;
  partition: number;
  firstOffset: number;
  nextOffset: number;
}

/** What the lag of a group leaves out. */
export interface LagGaps {
  topicsHidden?: boolean;
  missed?: number;
  uncommitted?: number;
}

export interface GroupSummary extends LagGaps {
  displayOnly?: boolean;
  name: string;
  state: string;
  members?: number;
  topics?: string[];
  lag?: number;
  lags?: number[];
  offsets?: number[];
  oldestAgesMs?: number[];
}

export interface GroupPartition extends Span {
  offset: number;
  lag: number;
  oldestAgeMs: number;
  member?: string;
}

export interface Group extends LagGaps {
  name: string;
  displayOnly?: boolean;
  type: string;
  state: string;
  members: { id: string; instanceId?: string; clientId: string; host: string }[];
  partitions: GroupPartition[];
  operations: string[];
}

export interface QueueCounts {
  backlog: number;
  inFlight: number;
  delayed: number;
  delayedIncomplete?: boolean;
  dying: number;
  oldestAgeMs: number;
  accepted: number;
  retried: number;
  failed: number;
  expired: number;
  removed: number;
  cancelled: number;
  problem?: string;
}

export interface QueueSummary extends QueueCounts {
  name: string;
  topics: string[];
  deadLetterTopic?: string;
  deadLetters: number;
  topicsHidden?: boolean;
}

export interface QueueConfig {
  name: string;
  value: string;
  default: boolean;
  documentation: string;
}

export interface Queue extends QueueSummary {
  partitions: (QueueCounts & { topic: string; partition: number; offset: number })[];
  members: { id: string; clientId: string; host: string }[];
  configs?: QueueConfig[];
  operations: string[];
}

export interface Redriven {
  returned: number;
  skipped: number;
  lost: number;
  postponed: number;
  problem?: string;
}

export interface Job extends StoredRecord {
  state: string;
  failures: number;
  due?: string;
  error?: string;
}

export interface ResetPlan {
  topic: string;
  partitions: { partition: number; from: number; to: number; firstOffset: number; nextOffset: number }[];
}

export interface Transaction {
  id: string;
  state: string;
  producerId: number;
  ageMs: number;
  timeoutMs: number;
  partitions: HeldPartition[];
}

export interface HeldPartition extends Span {
  openOffset: number;
}

export interface User {
  name: string;
  mechanisms: string[];
  super: boolean;
}

export interface ACL {
  principal: string;
  host: string;
  permission: string;
  operation: string;
  resourceType: string;
  pattern: string;
  name: string;
}

export interface Explanation {
  principal: string;
  allowed: boolean;
  reason: string;
  acls: ACL[];
}

export interface SchemaReference {
  name: string;
  subject: string;
  version: number;
}

export interface SchemaVersion {
  subject: string;
  version: number;
  id: number;
  schemaType?: 'AVRO' | 'PROTOBUF' | 'JSON';
  references?: SchemaReference[];
  schema: string;
}
