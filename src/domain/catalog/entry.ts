/**
 * Every replicated entry is (owner, kind, id) → (version, value or tombstone), and the one merge
 * rule is: the higher version wins. A record's owner is the cluster and its version
 * comes from a quorum; a fact's owner is the only node that writes it.
 */
import { type NetworkRecord, networkRecordSchema } from "../guest/network/private-network.ts";
import {
  type AuthorityRecord,
  type SecretRecord,
  authorityRecordSchema,
  secretRecordSchema,
} from "../guest/egress/secret.ts";
import { nodeFactSchema, type NodeFact } from "../node/node-fact.ts";
import {
  replicaSchema,
  templateRecordSchema,
  type ReplicaStatus,
  type TemplateRecord,
} from "../records/template-schema.ts";
import {
  jobProgressSchema,
  jobRecordSchema,
  type JobProgress,
  type JobRecord,
} from "../records/job-schema.ts";
import {
  artifactRecordSchema,
  holdingSchema,
  type ArtifactRecord,
  type Holding,
} from "../records/artifact-schema.ts";
import {
  clusterConfigSchema,
  leaderSchema,
  refsSchema,
  sessionSchema,
  type ClusterConfig,
  type LeaderRecord,
  type RefsFact,
  type SessionRecord,
} from "../cluster/cluster.ts";
import { resnapshotSchema, type ResnapshotRecord } from "../maintenance/resnapshot.ts";
import { tagRecordSchema, type TagRecord } from "../records/tag.ts";

export const CLUSTER = "@cluster";

export interface RecordValues {
  template: TemplateRecord;
  job: JobRecord;
  artifact: ArtifactRecord;
  cluster: ClusterConfig;
  session: SessionRecord;
  leader: LeaderRecord;
  resnapshot: ResnapshotRecord;
  tag: TagRecord;
  network: NetworkRecord;
  secret: SecretRecord;
  authority: AuthorityRecord;
}

export interface FactValues {
  node: NodeFact;
  replica: ReplicaStatus;
  holding: Holding;
  "job-progress": JobProgress;
  refs: RefsFact;
}

export type EntryValues = RecordValues & FactValues;
export type RecordKind = keyof RecordValues;
export type FactKind = keyof FactValues;
export type EntryKind = keyof EntryValues;

const RECORD_SCHEMAS = {
  template: templateRecordSchema,
  job: jobRecordSchema,
  artifact: artifactRecordSchema,
  cluster: clusterConfigSchema,
  session: sessionSchema,
  leader: leaderSchema,
  resnapshot: resnapshotSchema,
  tag: tagRecordSchema,
  network: networkRecordSchema,
  secret: secretRecordSchema,
  authority: authorityRecordSchema,
} as const satisfies Record<RecordKind, unknown>;

/**
 * The record level from which nodes know each kind. A new kind raises RECORD_LEVEL and gets that
 * level here, which holds its records back until all members are upgraded. Kinds that every admitted
 * member knows have level 1, so that the outdated fact of a stopped node holds nothing back.
 */
export const KIND_LEVELS: Readonly<Record<RecordKind, number>> = {
  template: 1,
  job: 1,
  artifact: 1,
  cluster: 1,
  session: 1,
  leader: 1,
  resnapshot: 1,
  tag: 1,
  network: 1,
  secret: 1,
  authority: 1,
};

const FACT_SCHEMAS = {
  node: nodeFactSchema,
  replica: replicaSchema,
  holding: holdingSchema,
  "job-progress": jobProgressSchema,
  refs: refsSchema,
} as const satisfies Record<FactKind, unknown>;

/** The schema that a value must pass when it is written and when it is read back. */
export const ENTRY_SCHEMAS = { ...RECORD_SCHEMAS, ...FACT_SCHEMAS };

/** Kinds of records, which the cluster owns. Their versions come from a quorum. */
export const RECORD_KINDS = Object.keys(RECORD_SCHEMAS) as readonly RecordKind[];

/** Kinds of facts. Each fact belongs to the node that publishes it, which counts its versions. */
export const FACT_KINDS = Object.keys(FACT_SCHEMAS) as readonly FactKind[];

export const isRecordKind = (kind: string): kind is RecordKind =>
  (RECORD_KINDS as readonly string[]).includes(kind);

export interface Entry<K extends EntryKind = EntryKind> {
  readonly owner: string;
  readonly kind: K;
  readonly id: string;
  /** Positive; rises by one with each change of a record, and with each of a node's own facts. */
  readonly version: number;
  /** Absent: a tombstone. */
  readonly value?: EntryValues[K];
}

/** True when `incoming` replaces `current`: the one merge rule. */
export const supersedes = (
  incoming: { readonly version: number },
  current: { readonly version: number } | undefined,
): boolean => current === undefined || incoming.version > current.version;

/** The part of the catalog from which carried records and indexes are derived. */
export interface EntryReader {
  get<K extends EntryKind>(owner: string, kind: K, id: string): Entry<K> | undefined;
  /**
   * Live entries (no tombstones) of a kind, ordered by id, then by owner. Begins behind the id
   * `after`, so that a later page costs no more than the first.
   */
  list<K extends EntryKind>(
    kind: K,
    options?: { id?: string; owner?: string; after?: string },
  ): Iterable<Entry<K>>;
}
