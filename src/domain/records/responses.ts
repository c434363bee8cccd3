/** Results of the daemon's services that combine several records or nodes. */
import type { JobLogLine } from "../base/event.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { RuntimeRef } from "./runtime-ref.ts";
import type { JobInfo } from "./job-schema.ts";
import type { ListOrder } from "../base/list-order.ts";
import type { TemplateInfo, TemplateRecord } from "./template-schema.ts";

export interface Page<T> {
  readonly items: readonly T[];
  /** Opaque; absent on the last page. */
  readonly next_token?: string;
  /** With `count_up_to`: the number of items on later pages. */
  readonly following?: number;
}

export interface CountRequest {
  /** Also counts the items on later pages, and stops counting at this number. */
  readonly count_up_to?: number;
}

/** @template Row what the service knows of an item without making its whole view */
export interface OrderRequest<Row> {
  /** Replaces the list's own order. Such a page always counts the items on later pages. */
  readonly order?: ListOrder<Row> | undefined;
}

export type SortableTemplate = Pick<
  TemplateInfo,
  | "template_id"
  | "project"
  | "status"
  | "display_name"
  | "image_info"
  | "image_names"
  | "origin_sandbox_id"
  | "artifact_data_bytes"
  | "updated_at"
>;

export type SortableSnapshot = Pick<
  TemplateRecord,
  | "template_id"
  | "status"
  | "display_name"
  | "origin_sandbox_id"
  | "origin_node_id"
  | "rootfs_size_bytes_at_snapshot"
  | "updated_at"
>;

export interface SortableJob {
  readonly job: Pick<
    JobInfo,
    "status" | "operation" | "resource_id" | "display_name" | "created_at" | "ended_at"
  >;
  /** Returns the template or snapshot that the job is about, if it exists. */
  readonly findSubject: () => SortableTemplate | undefined;
}

export interface PageRequest {
  readonly limit?: number;
  readonly next_token?: string;
}

export interface Overview {
  readonly node: NodeFact;
  readonly templates: Readonly<Record<string, number>>;
  readonly jobs: Readonly<Record<string, number>>;
  readonly sandboxes: number;
  readonly active_jobs: readonly JobInfo[];
  /**
   * Problems that need an operator: no quorum, dead members, lasting divergence, stale or failed
   * templates and snapshots, low disk space, a driver that cannot run.
   */
  readonly attention: readonly Attention[];
  /** What the nodes are repairing by themselves. */
  readonly passing?: readonly Attention[];
  /** Failures that need nothing: a later build of the same name has succeeded, or is running. */
  readonly settled?: readonly Attention[];
}

export interface Attention {
  /** Id of what the problem is about. */
  readonly subject: string;
  /** Its name, if it has one. */
  readonly name?: string;
  readonly kind: "template" | "snapshot" | "job" | "node" | "cluster" | "compat";
  /** Blank when it is not known. */
  readonly since: string;
  readonly why: string;
  readonly next: string;
  /** The nodes end it by themselves, so it is no reason for an alarm. */
  readonly isPassing?: true;
}

/** Runtime refs found on all nodes. */
export interface RuntimeRefList {
  readonly items: readonly RuntimeRef[];
  /** Number of all refs, including those that a node has but does not list in its response. */
  readonly count: number;
  /** Nodes that did not respond. Whatever they may hold counts as in use. */
  readonly unanswered: readonly { readonly node_id: string; readonly reason: string }[];
}

/** Lines of a job's log, merged from all nodes that worked on it. */
export interface JobLogPage {
  readonly items: readonly JobLogLine[];
  /**
   * How far each node's lines were read; pass it as `after` to continue. A single sequence would
   * not do: the nodes' clocks differ, so a later line may have a lower sequence than the last one
   * here.
   */
  readonly read_to: string;
  /** Nodes that have more lines but did not respond. */
  readonly unanswered: readonly { readonly node_id: string; readonly reason: string }[];
}
