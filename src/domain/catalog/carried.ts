/**
 * Six kinds of records are stored and sent inside records of the kind `cluster`, beside an empty
 * configuration, because the voters' registers have them in that form, and a register cannot move
 * safely. Only this file knows the form.
 * The list is closed: a new record gets a kind of its own in entry.ts.
 */
import { z } from "zod";
import { accessTokenSchema, type AccessToken } from "../access/access-token.ts";
import { projectSchema, type ProjectRecord } from "../access/project.ts";
import { AppError } from "../base/errors.ts";
import type { ClusterConfig } from "../cluster/cluster.ts";
import { OWNER_PREFIX, ownerRecordSchema, type OwnerRecord } from "../sandbox/owner-record.ts";
import { outboxSchema, type Outbox } from "../webhook/webhook-outbox.ts";
import { webhookSchema, type Webhook } from "../webhook/webhook.ts";
import { CLUSTER, type Entry, type EntryReader, type RecordValues } from "./entry.ts";

/** Id of the one record that names the cluster's folder in the bucket. */
export const BUCKET_FOLDER_RECORD = "bucket-folder";

const bucketFolderSchema = z.object({ id: z.string().regex(/^[0-9a-f]{16}$/), owner: z.string() });

interface CarriedValues {
  project: ProjectRecord;
  token: AccessToken;
  webhook: Webhook;
  outbox: Outbox;
  owner: OwnerRecord;
  "bucket-folder": z.infer<typeof bucketFolderSchema>;
}
type CarriedKind = keyof CarriedValues;

/** The records as services see them. `cluster` has no value here, so no service can write it. */
export interface LogicalValues extends Omit<RecordValues, "cluster">, CarriedValues {
  cluster: never;
}
export type LogicalKind = keyof LogicalValues;

interface Form<T> {
  /** Start of the stored ids. */
  readonly prefix: string;
  /** The record's own id already begins with the prefix. */
  readonly isPrefixInId?: true;
  /** A record that cannot be read may be replaced or deleted, because nothing is lost with it. */
  readonly isDisposable?: true;
  toFields(value: T, id: string): Record<string, unknown>;
  parse(stored: ClusterConfig): T | undefined;
}

const FORMS: { readonly [K in CarriedKind]: Form<CarriedValues[K]> } = {
  project: {
    prefix: "project-",
    toFields: ({ project }, name) => (project ? { project } : { deleted_project: name }),
    parse(stored) {
      if ("deleted_project" in stored) return {};
      const project = projectSchema.safeParse(stored["project"]).data;
      return project && { project };
    },
  },
  token: {
    prefix: "token-",
    isDisposable: true,
    toFields: (token) => ({
      created_at: token.created_at,
      [token.project === undefined ? "access_token" : "project_token"]: token,
    }),
    parse: (stored) =>
      accessTokenSchema.safeParse(stored["access_token"] ?? stored["project_token"]).data,
  },
  webhook: {
    prefix: "webhook-",
    toFields: (webhook) => ({
      [(webhook.project ?? webhook.e2b) === undefined ? "webhook" : "project_webhook"]: webhook,
    }),
    parse: (stored) => webhookSchema.safeParse(stored["webhook"] ?? stored["project_webhook"]).data,
  },
  outbox: {
    prefix: "outbox-",
    isDisposable: true,
    toFields: (outbox) => ({ outbox }),
    parse: (stored) => outboxSchema.safeParse(stored["outbox"]).data,
  },
  owner: {
    prefix: OWNER_PREFIX,
    isPrefixInId: true,
    toFields: (owner) => ({ owner }),
    parse: (stored) => ownerRecordSchema.safeParse(stored["owner"]).data,
  },
  "bucket-folder": {
    prefix: BUCKET_FOLDER_RECORD,
    isPrefixInId: true,
    isDisposable: true,
    toFields: (bucket_folder) => ({ bucket_folder }),
    parse: (stored) => bucketFolderSchema.safeParse(stored["bucket_folder"]).data,
  },
};

export const CARRIED_KINDS = Object.keys(FORMS) as readonly CarriedKind[];

export const isCarriedKind = (kind: string): kind is CarriedKind => Object.hasOwn(FORMS, kind);

/** Returns the id of the `cluster` record that carries the record. */
export const toCarrierId = (kind: CarriedKind, id: string): string =>
  FORMS[kind].isPrefixInId ? id : FORMS[kind].prefix + id;

/** Returns the id of the carried record, if the entry carries a record of that kind. */
export function findCarriedId(
  kind: CarriedKind,
  entry: Pick<Entry, "kind" | "id">,
): string | undefined {
  const { prefix, isPrefixInId } = FORMS[kind];
  if (entry.kind !== "cluster" || !entry.id.startsWith(prefix)) return undefined;
  return isPrefixInId ? entry.id : entry.id.slice(prefix.length);
}

export const toCarrier = <K extends CarriedKind>(
  kind: K,
  id: string,
  value: CarriedValues[K],
): ClusterConfig => ({
  cluster_id: "",
  created_at: "",
  members: {},
  voters: { number: 1, nodes: ["-"], previous: [] },
  removed: {},
  tokens: {},
  ...FORMS[kind].toFields(value, id),
});

/** Also returns undefined for a record that cannot be read. */
export const parseCarrier = <K extends CarriedKind>(
  kind: K,
  stored: ClusterConfig | undefined,
): CarriedValues[K] | undefined => stored && FORMS[kind].parse(stored);

/**
 * Turns a change of a carried record into the change of its carrier.
 * @throws (from the change) AppError catalog_corrupt: an unreadable record is not a missing record
 */
export const changeCarrier =
  <K extends CarriedKind>(
    kind: K,
    id: string,
    change: (current: CarriedValues[K] | undefined) => CarriedValues[K] | null | undefined,
  ) =>
  (stored: ClusterConfig | undefined): ClusterConfig | null | undefined => {
    const current = parseCarrier(kind, stored);
    if (stored !== undefined && current === undefined && !FORMS[kind].isDisposable) {
      throw new AppError("catalog_corrupt", `this release cannot read the ${kind} record ${id}`);
    }
    const next = change(current);
    return next === null ? stored && null : next && toCarrier(kind, id, next);
  };

/** Lists the ids of a kind's records in order, also of those that cannot be read. */
export function listCarriedIds(catalog: Pick<EntryReader, "list">, kind: CarriedKind): string[] {
  const { prefix } = FORMS[kind];
  const ids: string[] = [];
  // An id may equal the prefix, so the list begins before the prefix.
  for (const entry of catalog.list("cluster", { owner: CLUSTER, after: prefix.slice(0, -1) })) {
    const id = findCarriedId(kind, entry);
    if (id !== undefined) ids.push(id);
    else if (entry.id > prefix) break;
  }
  return ids;
}

/** The catalog's values never change, so each is checked against its schema only once. */
const PARSED = new WeakMap<ClusterConfig, unknown>();

export function getCarried<K extends CarriedKind>(
  catalog: Pick<EntryReader, "get">,
  kind: K,
  id: string,
): CarriedValues[K] | undefined {
  const stored = catalog.get(CLUSTER, "cluster", toCarrierId(kind, id))?.value;
  const parsed = stored && PARSED.getOrInsertComputed(stored, () => parseCarrier(kind, stored));
  return parsed as CarriedValues[K] | undefined;
}
