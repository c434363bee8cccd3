/** Templates, jobs and compat as clients of CubeSandbox see them. */
import {
  type JobInfo,
  type SandboxRequest,
  type Services,
  type SnapshotInfo,
  type TemplateCompatMatrix,
  type TemplateInfo,
  toReadiness,
} from "../../../domain/index.ts";
import { matrixPages, wholeList } from "../kit/whole-list.ts";

/** Leaves out blank texts, which such clients do not expect. */
const known = (fields: Readonly<Record<string, string | undefined>>) =>
  Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined && value !== ""),
  );

export const cubeJob = (job: JobInfo) => ({
  jobID: job.job_id,
  templateID: job.template_id,
  status: job.status,
  phase: job.phase,
  progress: Math.floor(job.progress),
  ...known({ errorMessage: job.error_message }),
});

/** Fields that a template has beside those of E2B. */
export const cubeTemplate = (template: TemplateInfo) => ({
  status: template.status,
  ...known({
    instanceType: template.instance_type,
    version: template.version,
    lastError: template.last_error,
    imageInfo: template.image_info,
    jobID: template.job_id,
  }),
});

/** CubeSandbox's fields of a single template, with its replicas and its sandbox request. */
export function cubeDetail(services: Services, template: TemplateInfo) {
  const view = {
    ...cubeTemplate(template),
    replicas: template.replicas.map((replica) => ({
      ...replica,
      status: toReadiness(replica.status),
    })),
  };
  let request: SandboxRequest;
  try {
    request = services.templates.storedRequest(template.template_id);
  } catch {
    // Its first build is still running.
    return view;
  }
  const { network_type: networkType, cube_network_config: network } = request;
  const allowed = network?.allow_internet_access;
  return {
    ...view,
    createRequest: request,
    ...known({ networkType }),
    ...(allowed === undefined ? {} : { allowInternetAccess: allowed }),
  };
}

export const cubeSnapshot = (snapshot: SnapshotInfo) => ({
  status: snapshot.status,
  ...known({
    originSandboxID: snapshot.origin_sandbox_id,
    createdAt: snapshot.created_at,
    updatedAt: snapshot.updated_at,
  }),
});

const cellView = (cell: TemplateCompatMatrix["templates"][number]["nodes"][number]) => ({
  nodeID: cell.node_id,
  compatStatus: cell.compat_status,
  ...known({
    nodeIP: cell.node_ip,
    boundGuestImageVersion: cell.bound_guest_image_version,
    currentGuestImageVersion: cell.current_guest_image_version,
    boundAgentVersion: cell.bound_agent_version,
    currentAgentVersion: cell.current_agent_version,
    boundKernelVersion: cell.bound_kernel_version,
    currentKernelVersion: cell.current_kernel_version,
  }),
});

const rowView = (row: TemplateCompatMatrix["templates"][number]) => ({
  templateID: row.template_id,
  ...known({ instanceType: row.instance_type }),
  overall: row.overall,
  nodes: row.nodes.map(cellView),
});

/** Responds with the whole matrix. */
export function cubeCompat(services: Pick<Services, "compat">): Response {
  const { summary } = services.compat.matrix({ limit: 1 });
  return wholeList(matrixPages(services), rowView, (templates) => ({
    summary: {
      // Snapshots have rows as well.
      staleTemplates: summary.stale_templates + (summary.stale_snapshots ?? 0),
      staleReplicas: summary.stale_replicas,
      affectedNodes: summary.affected_nodes,
      missingReplicas: summary.missing_replicas,
      unknownReplicas: summary.unknown_replicas,
    },
    templates,
  }));
}
