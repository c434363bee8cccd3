/** The records that users have created on a node outside of a cluster, and that a join drops. */
import { createHash } from "node:crypto";
import {
  isActiveJob,
  sortKeys,
  type LogicalKind,
  type LogicalValues,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";

/** Names a record for people, or returns undefined if nothing is lost with it. */
type Describe<K extends LogicalKind> = (record: LogicalValues[K]) => string | undefined;
type Descriptions = { readonly [K in LogicalKind]?: Describe<K> };

const ofProject = (name: string, project = ""): string => (project ? `${project}/${name}` : name);

/** Snapshots of sandboxes come along, so they are not among them. */
const TEMPLATES: Descriptions = {
  template: ({ kind, template_id }) =>
    kind === "template" ? `template ${template_id}` : undefined,
  job: (job) => (isActiveJob(job) ? `job ${job.job_id}` : undefined),
};

const SETTINGS: Descriptions = {
  project: ({ project }) => project && `project ${project.name}`,
  webhook: ({ name }) => `webhook ${name}`,
  network: ({ name, project }) => `network ${ofProject(name, project)}`,
  secret: ({ name, project }) => `secret ${ofProject(name, project)}`,
  token: ({ token_id, revoked_at }) => (revoked_at ? undefined : `access token ${token_id}`),
};

const OWN: Descriptions = { ...TEMPLATES, ...SETTINGS };

const describe = (kind: LogicalKind, record: unknown): string | undefined =>
  (OWN[kind] as ((record: unknown) => string | undefined) | undefined)?.(record);

function* describeAll(records: Pick<Records, "list">, kinds: Descriptions): Generator<string> {
  for (const kind of Object.keys(kinds) as LogicalKind[]) {
    for (const record of records.list(kind)) {
      const text = describe(kind, record);
      if (text !== undefined) yield text;
    }
  }
}

export const isOwnRecord = (kind: LogicalKind, record: unknown): boolean =>
  describe(kind, record) !== undefined;

export const hasOwnRecords = (records: Pick<Records, "list">): boolean =>
  describeAll(records, OWN).next().done !== true;

/** Names the projects, access tokens, webhooks, networks and secrets. */
export const listSettings = (records: Pick<Records, "list">): string[] => [
  ...describeAll(records, SETTINGS),
];

/** The fields that daemons change by themselves, so that they differ between copies of a record. */
const VOLATILE_FIELDS: { readonly [K in LogicalKind]?: readonly string[] } = {
  template: [
    "status",
    "last_error",
    "warning",
    "updated_at",
    "job_id",
    "epoch",
    "generation",
    "generations",
    "desired_nodes",
    "variants",
    "image_dropped",
    "retention_notice",
    "deletion",
  ],
  network: ["members", "operations"],
  token: ["last_used_at"],
  tag: ["history", "updated_at"],
};

const FINGERPRINT_LENGTH = 16;
/** A waiting node has its records compared every few seconds. The catalog's values never change. */
const fingerprints = new WeakMap<object, string>();

function toFingerprint(kind: LogicalKind, record: object): string {
  const cached = fingerprints.get(record);
  if (cached !== undefined) return cached;
  const fields = Object.entries(record).filter(([name]) => !VOLATILE_FIELDS[kind]?.includes(name));
  const text = JSON.stringify([kind, sortKeys(Object.fromEntries(fields))]);
  const hash = createHash("sha256").update(text).digest("base64url").slice(0, FINGERPRINT_LENGTH);
  fingerprints.set(record, hash);
  return hash;
}

export interface OwnRecord {
  readonly kind: LogicalKind;
  readonly name: string;
  /** Of a template, and of its jobs and tags. */
  readonly templateId: string | undefined;
  /** Equal for two copies of a record, until a user changes one of them. */
  readonly fingerprint: string;
}

/** Also lists the tags of templates, which a user may have set on only one copy. */
export function listOwnRecords(records: Pick<Records, "get" | "list">): OwnRecord[] {
  const found: OwnRecord[] = [];
  const add = (kind: LogicalKind, record: object, name: string | undefined): void => {
    if (name === undefined) return;
    const templateId = (record as { template_id?: string }).template_id;
    found.push({ kind, name, templateId, fingerprint: toFingerprint(kind, record) });
  };
  for (const kind of Object.keys(OWN) as LogicalKind[]) {
    for (const record of records.list(kind)) add(kind, record, describe(kind, record));
  }
  for (const tag of records.list("tag")) {
    if (records.get("template", tag.template_id)?.kind === "template")
      add("tag", tag, `tag ${tag.image ?? tag.name}`);
  }
  return found;
}
