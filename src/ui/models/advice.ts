/** What a visitor can do about an error whose own message does not say that. */
import { type AppError, LOCAL_IMAGE_FORMS } from "../../domain/index.ts";

const ADVICE: Readonly<Record<string, string>> = {
  invalid_request: "Correct these fields and send the form again.",
  invalid_image_reference: `Use the syntax of docker pull, or ${LOCAL_IMAGE_FORMS}.`,
  image_not_found: "Check the image's name, tag or path: there is no such image.",
  image_refused: "Build or save the image again. The message names what is wrong with it.",
  image_too_large: "Use a smaller image or raise the limit in the configuration.",
  image_platform_missing: "Publish the image for this node's platform.",
  registry_unauthorized: "Correct the login, which needs no restart, then redo the template.",
  registry_unavailable: "Try again later, or use a proxy, a mirror or a saved image.",
  disk_space_low: "Delete unused templates, or add disk space to the node.",
  driver_unavailable: "The node's page shows what the driver needs.",
  guest_assets_missing: "Run templatecenter guest install on the node.",
  guest_boot_failed: "See the log for the guest's last console lines.",
  guest_probe_failed: "Check the readiness probe's port and path, then submit again.",
  template_not_found: "It may have been deleted. See the list of templates.",
  template_in_use: "Delete its sandboxes first, also those that are paused or stopped.",
  template_protected: "End the protection first, on its page.",
  bundle_invalid: "The file is damaged or not a bundle. Export it again.",
  bundle_untrusted: "If you trust this key, enter it in the form's trusted keys.",
  bundle_conflict: "Delete the existing data first, or do not import the bundle.",
  template_already_exists: "Import it under another id.",
  artifact_source_missing: "Export it on a node that has the files.",
  wrong_status: "Wait until it is ready, or check why it is not.",
  tag_not_found: "It may have been deleted. See the list of tags.",
  tag_moved: "Check the tag's template, then decide again.",
  tag_has_no_history: "Promote another template instead.",
  name_taken: "Choose another name, or move the tag of that name.",
  template_attempt_in_progress: "Wait for the running job, or cancel it.",
  template_has_no_ready_replica: "Wait until a replica is ready, or check why none is.",
  no_failed_template_replicas: "Choose all nodes, or select the nodes.",
  redo_not_allowed: "Create the template again from its image.",
  no_template_nodes: "Start a node again, or end a drain. See the list of nodes.",
  snapshot_not_found: "It may have been deleted. See the list of snapshots.",
  snapshot_in_use: "Delete the sandboxes that use it first, also those that are paused or stopped.",
  snapshot_deleting: "It is being deleted. Choose another one.",
  snapshot_foreign: "Choose one of the sandbox's own snapshots.",
  snapshot_operation_in_progress: "Wait until the other operation has ended.",
  storage_not_writable: "The node's disk is nearly full. See the storage page.",
  peer_unreachable: "Try again when the node is back, or see the cluster page.",
  artifact_not_found: "It may have been removed. See the storage page.",
  job_not_found: "Old jobs are deleted after a while. See the list of jobs.",
  job_not_active: "The job has already ended.",
  job_deadline_exceeded: "Check which phase took too long, then submit again.",
  job_interrupted: "The daemon was restarted. Submit the image again.",
  sandbox_not_found: "It may have been deleted more than a day ago. See the list of sandboxes.",
  node_not_found: "See the list of nodes.",
  no_quorum: "Start the missing voters. The cluster page lists them.",
  join_token_not_found: "It was revoked, or deleted after it had expired.",
  not_clustered: "Create a join token. This turns the node into a cluster.",
  daemon_draining: "The daemon is stopping. Try again when it is back.",
  unauthorized: "Sign in with the node's token, then send the form again.",
  too_many_requests: "Wait a minute, then try again.",
  internal: "Look for the request id in the daemon's log, then try again.",
  not_found: "Check the address, or start from the overview.",
};

export const adviceFor = (code: string): string | undefined => ADVICE[code];

/** The error's own hint comes first, because it knows the case. */
export function describeAdvice({ code, meta: { hint } }: AppError): string | undefined {
  // The hint about a missing token names an HTTP header.
  return typeof hint === "string" && code !== "unauthorized" ? hint : adviceFor(code);
}
