/** Publishes this node's fact about its replica of a template. */
import {
  type ComponentVersions,
  type LocalWrite,
  type ReplicaStatus,
  type TemplateRecord,
  keepBound,
  toReadiness,
  wantedGeneration,
} from "../../../domain/index.ts";
import type { Facts } from "../records/records.ts";

export type ReplicaChange = Partial<ReplicaStatus> & Pick<ReplicaStatus, "status" | "phase">;

/** Ends an attempt that a crash or a full disk has interrupted, and whose template has failed. */
export async function publishAbandoned(facts: Facts, templateId: string): Promise<void> {
  await facts.update("replica", templateId, (replica) => ({
    ...replica,
    phase: "FAILED",
    error_code: "job_interrupted",
    error_message: "the work on this node was interrupted",
  }));
}

/**
 * Publishes a change. A replica in service keeps its state while another generation is made.
 * @param telling.isMade true if a replica is in service
 * @param telling.local rows to write in the same batch
 */
export async function publishReplica(
  { facts, nodeIp }: { readonly facts: Facts; readonly nodeIp: string },
  template: TemplateRecord,
  update: {
    readonly change: ReplicaChange;
    readonly isMade: boolean;
    readonly local: readonly LocalWrite[];
  },
): Promise<void> {
  const { change, isMade, local } = update;
  const { template_id: id } = template;
  const generation = wantedGeneration(template, facts.nodeId);
  const current = facts.get("replica", id);
  const serves = current?.status === "READY" && isMade;
  if (serves && change.status !== "READY" && current.generation !== generation) {
    const { phase, last_error_phase, error_code, error_message } = change;
    const redo = {
      generation,
      phase,
      job_id: template.job_id ?? "",
      ...(last_error_phase === undefined ? {} : { last_error_phase }),
      ...(error_code === undefined ? {} : { error_code }),
      ...(error_message === undefined ? {} : { error_message }),
    };
    await facts.update("replica", id, (serving) => ({ ...serving, redo }));
    return;
  }
  const resources = template.request.containers?.[0]?.resources;
  const replica: ReplicaStatus = {
    node_id: facts.nodeId,
    node_ip: nodeIp,
    instance_type: template.instance_type,
    spec: `cpu=${resources?.cpu ?? ""},mem=${resources?.mem ?? ""}`,
    artifact_id: template.artifact_id ?? "",
    last_job_id: template.job_id ?? "",
    generation,
    // Sandboxes of the replaced replica may still read the image from other nodes.
    ...(current?.on_demand === true && change.status !== "READY" ? { on_demand: true } : {}),
    ...change,
    status: toReadiness(change.status),
  };
  const value = change.status === "READY" ? replica : keepBound(current, replica);
  await facts.put("replica", id, value, { local });
}

/** State of a replica while its files are being fetched. */
export const UNDER_WAY = {
  status: "PENDING",
  phase: "DISTRIBUTING",
  last_error_phase: "DISTRIBUTING",
  cleanup_required: true,
} as const;

/** Names a driver's versions as a replica does. */
export const toReplicaVersions = ({ extra, ...versions }: ComponentVersions) => ({
  ...versions,
  versions_extra: { ...extra },
});
