import { defineMachine } from "../base/state-machine.ts";

export const DEFAULT_TEMPLATE_VERSION = "v2";
export const TEMPLATE_STATUSES = [
  "PENDING",
  "CREATING",
  "READY",
  "PARTIALLY_READY",
  "FAILED",
  "DELETING",
] as const;

/** State machine of a template's or snapshot's record. */
export const templateMachine = defineMachine("template", {
  PENDING: { ready: "READY", partial: "PARTIALLY_READY", fail: "FAILED" },
  // Snapshots only.
  CREATING: { ready: "READY", fail: "FAILED" },
  READY: { partial: "PARTIALLY_READY", fail: "FAILED", delete: "DELETING", ready: "READY" },
  PARTIALLY_READY: {
    ready: "READY",
    fail: "FAILED",
    delete: "DELETING",
    partial: "PARTIALLY_READY",
  },
  FAILED: {
    ready: "READY",
    partial: "PARTIALLY_READY",
    delete: "DELETING",
    fail: "FAILED",
    redo: "PENDING",
  },
  // A node that uses the template refused its deletion.
  DELETING: { lift_ready: "READY", lift_partial: "PARTIALLY_READY", lift_failed: "FAILED" },
});

/**
 * Computes a template's status from its replicas on the nodes that should hold one. A node that
 * failed to get the artifact, and so has no replica at all, counts as failed.
 */
export function statusFromReplicas(
  expectedNodes: readonly string[],
  replicas: readonly { node_id: string; status: string; error_message?: string }[],
): {
  status: "READY" | "PARTIALLY_READY" | "FAILED";
  ready: number;
  failed: number;
  error: string;
} {
  const byNode = new Map(replicas.map((replica) => [replica.node_id, replica]));
  const ready = expectedNodes.filter((node) => byNode.get(node)?.status === "READY").length;
  const failed = expectedNodes.length - ready;
  const first = expectedNodes
    .map((node) => byNode.get(node))
    .find((replica) => replica?.status !== "READY" && (replica?.error_message ?? "") !== "");
  const error = ready === expectedNodes.length ? "" : (first?.error_message ?? "replica not ready");
  if (ready === 0) {
    return {
      status: "FAILED",
      ready,
      failed,
      error: error || "template creation failed on all nodes",
    };
  }
  return { status: failed === 0 ? "READY" : "PARTIALLY_READY", ready, failed, error };
}

/** Formats the image as `ref` or `ref@digest`, never with two `@`. */
export function imageInfo(reference: string, digest: string): string {
  const bare = digest.slice(digest.lastIndexOf("@") + 1);
  return bare === "" || reference.includes("@") ? reference : `${reference}@${bare}`;
}

export const isInService = (template: { readonly status: string } | undefined): boolean =>
  template?.status === "READY" || template?.status === "PARTIALLY_READY";
