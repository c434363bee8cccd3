/**
 * Expected failures. One table gives each error code its HTTP status, title, CLI exit code, log
 * level and whether a retry can help. The type checker rejects a code without a row.
 */
interface ErrorRow {
  readonly status: number;
  readonly title: string;
  /**
   * CLI exit code: 1 failed, 2 usage, 3 not found, 4 conflict, 5 no daemon, 6 stale, 7 timed out,
   * 8 not allowed, 75 try later, 78 configuration, 126 and 127 as shells have them.
   */
  readonly exit: number;
  readonly level: "debug" | "info" | "warn" | "error";
  readonly retryable: boolean;
}

const row = (
  status: number,
  exit: number,
  title: string,
  level: ErrorRow["level"] = "info",
  retryable = false,
): ErrorRow => ({ status, exit, title, level, retryable });

export const ERRORS = {
  invalid_request: row(400, 2, "the request is not valid"),
  invalid_image_reference: row(400, 2, "the image reference is not valid"),
  unauthorized: row(401, 8, "a valid token is required"),
  forbidden: row(403, 8, "not allowed"),
  host_not_allowed: row(421, 8, "the Host header does not name this host"),
  not_found: row(404, 3, "there is no such resource"),
  method_not_allowed: row(405, 2, "this resource does not support the method"),
  template_not_found: row(404, 3, "template not found"),
  template_id_required: row(400, 2, "template id is required"),
  template_has_no_ready_replica: row(409, 4, "template has no ready replica"),
  template_stale_needs_redo: row(409, 6, "template is stale and needs redo"),
  template_already_exists: row(409, 4, "template already exists"),
  no_failed_template_replicas: row(409, 4, "no failed template replicas matched redo request"),
  redo_not_allowed: row(409, 4, "redo is not allowed"),
  template_attempt_in_progress: row(409, 4, "template attempt is already in progress"),
  tag_not_found: row(404, 3, "tag not found"),
  tag_moved: row(409, 4, "the tag no longer points to the expected template"),
  tag_has_no_history: row(409, 4, "the tag has no earlier template"),
  name_taken: row(409, 4, "the name belongs to another template"),
  template_protected: row(409, 4, "the template or snapshot is protected from deletion"),
  template_in_use: row(409, 4, "template is still in use"),
  no_template_nodes: row(409, 4, "no healthy nodes available for template creation"),
  node_not_found: row(404, 3, "node not found"),
  job_not_found: row(404, 3, "job not found"),
  job_not_active: row(409, 4, "the job has already ended"),
  job_cancelled: row(409, 1, "the job was cancelled"),
  job_deadline_exceeded: row(504, 7, "the job ran past its deadline", "warn"),
  job_interrupted: row(500, 1, "the job was interrupted", "warn", true),
  artifact_not_found: row(404, 3, "artifact not found"),
  artifact_not_ready: row(409, 4, "the artifact is not ready"),
  artifact_token_invalid: row(401, 8, "the artifact token is not valid"),
  artifact_source_missing: row(410, 3, "the artifact's file is missing", "warn"),
  provenance_invalid: row(403, 8, "the artifact's provenance is not genuine", "error"),
  packages_unknown: row(404, 3, "the artifact's packages were not listed"),
  artifact_corrupt: row(500, 1, "the artifact does not match its digest", "error"),
  backup_invalid: row(422, 1, "the backup cannot be restored", "warn"),
  bundle_invalid: row(422, 1, "the bundle cannot be imported", "warn"),
  bundle_untrusted: row(403, 8, "the bundle's signer is not trusted", "warn"),
  bundle_conflict: row(409, 4, "existing data differs from the bundle's"),
  sandbox_not_found: row(404, 3, "sandbox not found"),
  sandbox_already_exists: row(409, 4, "sandbox already exists"),
  move_in_progress: row(409, 4, "the sandbox or volume is being moved", "info", true),
  move_failed: row(503, 75, "the move failed, and its subject stays where it was", "warn", true),
  not_durable: row(503, 75, "no other node has taken a copy yet", "warn", true),
  sandbox_has_volumes: row(409, 4, "the sandbox has volumes"),
  size_unavailable: row(409, 4, "the sandbox cannot have this many processors or this memory"),
  volume_not_found: row(404, 3, "volume not found"),
  volume_already_exists: row(409, 4, "volume already exists"),
  name_ambiguous: row(409, 4, "several sandboxes, volumes or snapshots have that name"),
  volume_in_use: row(409, 4, "a sandbox has the volume"),
  volume_busy: row(409, 4, "another operation on the volume is under way", "info", true),
  volume_damaged: row(409, 4, "a file of the volume is damaged", "error"),
  volume_elsewhere: row(409, 4, "the volume is on another node"),
  network_not_found: row(404, 3, "network not found"),
  network_already_exists: row(409, 4, "network already exists"),
  network_in_use: row(409, 4, "the network has sandboxes"),
  network_conflict: row(409, 4, "the sandbox does not fit into the network"),
  secret_not_found: row(404, 3, "secret not found"),
  secret_already_exists: row(409, 4, "secret already exists"),
  secret_key_missing: row(409, 4, "no node that responds has the key of a secret", "warn"),
  no_capacity: row(503, 75, "the node has no capacity for another sandbox", "info", true),
  sandbox_unavailable: row(503, 75, "the sandbox cannot be used at the moment", "warn", true),
  host_port_in_use: row(409, 4, "the port of the host is in use, or not allowed"),
  port_closed: row(502, 75, "the sandbox is running but port is not open"),
  command_not_found: row(404, 127, "the command was not found in the sandbox"),
  command_not_executable: row(422, 126, "the sandbox cannot run the command"),
  file_not_found: row(404, 3, "there is no such file in the sandbox"),
  file_failed: row(422, 1, "the file in the sandbox cannot be used"),
  snapshot_not_found: row(404, 3, "snapshot not found"),
  snapshot_deleting: row(409, 4, "the snapshot is being deleted"),
  snapshot_in_use: row(409, 4, "snapshot is still in use"),
  snapshot_incompatible: row(409, 6, "the snapshot cannot run on the node"),
  snapshot_not_delivered: row(502, 75, "a node did not get the snapshot", "warn", true),
  snapshot_foreign: row(409, 4, "the snapshot belongs to another sandbox"),
  snapshot_operation_not_found: row(404, 3, "snapshot operation not found"),
  snapshot_operation_in_progress: row(409, 4, "another snapshot operation is still running"),
  request_id_conflict: row(409, 4, "the request id was already used for a different request"),
  runtime_ref_not_found: row(404, 3, "the sandbox has no active runtime ref"),
  build_step_failed: row(422, 1, "a step of the build failed"),
  upload_not_found: row(404, 3, "there is no such upload"),
  upload_in_use: row(409, 4, "a build needs the upload"),
  image_not_found: row(404, 3, "the image was not found at its source"),
  image_refused: row(422, 1, "the image was refused"),
  image_digest_mismatch: row(502, 1, "downloaded content does not match its digest", "warn"),
  image_too_large: row(422, 1, "the image is larger than the limit"),
  image_platform_missing: row(404, 3, "the image has no variant for this platform"),
  image_not_allowed: row(403, 8, "the node's configuration does not allow the image"),
  image_digest_required: row(403, 8, "the image must be named by its digest"),
  image_unsigned: row(403, 8, "the image has no signature"),
  image_signature_invalid: row(403, 8, "no signature of the image is valid"),
  registry_unauthorized: row(401, 8, "the registry refused the credentials"),
  registry_unavailable: row(
    502,
    75,
    "the registry cannot be reached or returned an error",
    "warn",
    true,
  ),
  ca_invalid: row(422, 1, "the CubeEgress root CA is missing or not valid"),
  envd_missing: row(422, 1, "the in-guest agent to inject is missing"),
  disk_space_low: row(507, 75, "not enough free disk space", "warn", true),
  storage_not_writable: row(409, 75, "the node's storage accepts no new data", "warn", true),
  catalog_locked: row(503, 75, "the catalog is open in another process", "error"),
  catalog_unavailable: row(503, 75, "the catalog is not open", "warn", true),
  catalog_degraded: row(507, 75, "the catalog cannot be written", "error", true),
  catalog_corrupt: row(500, 1, "a stored record cannot be read", "error"),
  catalog_too_new: row(500, 78, "the catalog was written by a newer version", "error"),
  idempotency_mismatch: row(422, 4, "the idempotency key was already used for a different request"),
  idempotency_in_progress: row(409, 4, "a request with this idempotency key is still running"),
  idempotency_answer_dropped: row(409, 4, "the request was carried out; its response is gone"),
  idempotency_outcome_unknown: row(409, 4, "an earlier attempt may have carried out the request"),
  wrong_status: row(409, 4, "the transition is not allowed from this status"),
  driver_unavailable: row(503, 75, "the runtime driver cannot run on this node", "warn", true),
  driver_failed: row(502, 1, "the runtime driver's executable failed", "warn"),
  not_implemented: row(501, 1, "this route of E2B's API is not implemented"),
  driver_unsupported: row(501, 1, "the runtime driver does not support this operation"),
  guest_assets_missing: row(503, 75, "the guest kernel and initramfs are not installed", "warn"),
  guest_boot_failed: row(502, 1, "the guest did not start", "warn"),
  guest_probe_failed: row(504, 7, "the guest did not respond to its readiness probe", "warn"),
  snapshot_failed: row(500, 1, "the guest snapshot failed", "warn"),
  restore_failed: row(500, 1, "the sandbox could not be restored", "warn"),
  config_invalid: row(400, 78, "the configuration is not valid"),
  daemon_unreachable: row(503, 5, "the daemon cannot be reached"),
  daemon_draining: row(503, 75, "the daemon is stopping", "info", true),
  quota_exceeded: row(429, 8, "the project's quota does not allow it"),
  too_many_requests: row(429, 75, "too many requests", "info", true),
  waiting_for_cluster: row(503, 75, "this node waits for its cluster", "info", true),
  no_quorum: row(503, 75, "no majority of the voters can be reached", "warn", true),
  voter_restored: row(503, 75, "a voter was restored from an older copy of its disk", "warn", true),
  not_leader: row(409, 75, "another node leads this template", "info", true),
  leadership_lost: row(409, 75, "the leadership has ended", "info", true),
  fenced: row(409, 4, "a newer leader has taken over"),
  upgrade_incomplete: row(409, 4, "some nodes are not upgraded yet"),
  not_clustered: row(409, 4, "this node is not in a cluster"),
  already_clustered: row(409, 4, "this node is already in a cluster"),
  data_would_be_lost: row(409, 4, "data would be lost"),
  leave_incomplete: row(409, 7, "the node could not move everything away and leave in time"),
  node_has_templates: row(409, 4, "this node has templates of its own"),
  join_token_invalid: row(401, 8, "the join token is not valid"),
  join_token_expired: row(401, 8, "the join token has expired"),
  join_token_used: row(401, 8, "the join token has no uses left"),
  join_token_revoked: row(401, 8, "the join token was revoked"),
  join_token_not_found: row(404, 3, "join token not found"),
  access_token_not_found: row(404, 3, "access token not found"),
  access_token_name_taken: row(409, 4, "an access token has this name"),
  project_not_found: row(404, 3, "project not found"),
  project_name_taken: row(409, 4, "a project has this name"),
  project_in_use: row(409, 4, "the project still owns something"),
  project_suspended: row(403, 8, "the project is suspended"),
  address_not_allowed: row(403, 8, "the project may not use this address"),
  webhook_not_found: row(404, 3, "webhook not found"),
  webhook_name_taken: row(409, 4, "a webhook has this name"),
  cluster_mismatch: row(409, 4, "the other node belongs to another cluster"),
  node_name_taken: row(409, 4, "the node's name is taken"),
  clock_skew: row(409, 4, "the clocks are too far apart"),
  not_a_member: row(403, 8, "the node is not a member of the cluster", "warn"),
  node_removed: row(403, 8, "the node was removed from the cluster", "warn"),
  identity_copied: row(409, 78, "the data directory belongs to another node", "error"),
  peer_unreachable: row(503, 75, "the peer cannot be reached", "info", true),
  wire_invalid: row(502, 75, "a message from a peer is not valid", "warn"),
  chunk_mismatch: row(502, 75, "a chunk does not match its hash", "warn", true),
  fetch_failed: row(502, 75, "the artifact could not be fetched from any holder", "warn", true),
  bucket_unavailable: row(502, 75, "the S3 bucket cannot be used", "warn", true),
  payload_too_large: row(413, 2, "the request body is too large"),
  unsupported_media_type: row(415, 2, "the media type of the request body is not supported"),
  range_not_satisfiable: row(416, 2, "the range lies outside the content"),
  internal: row(500, 1, "internal error", "error"),
} as const satisfies Record<string, ErrorRow>;

export type ErrorCode = keyof typeof ERRORS;

/** `reason` of a `too_many_requests` that came before any work: the request is safe to repeat. */
export const OVERLOADED = "overloaded";
/** `reason` of a `daemon_draining` that came before any work. */
export const NOT_STARTED = "not_started";

/** An invalid field of a request. `pointer` is an RFC 6901 JSON pointer into the body. */
export interface FieldProblem {
  readonly pointer: string;
  readonly detail: string;
}

export interface ErrorMeta {
  readonly errors?: readonly FieldProblem[];
  readonly [key: string]: unknown;
}

/**
 * An expected failure with a stable code. The message names the subject and the failure, in lower
 * case. The text of an inner error stays out of it: that belongs in `cause`.
 */
export class AppError<C extends ErrorCode = ErrorCode> extends Error {
  override readonly name = "AppError";
  readonly code: C;
  readonly meta: ErrorMeta;

  constructor(code: C, message?: string, options: { meta?: ErrorMeta; cause?: unknown } = {}) {
    super(
      message ?? ERRORS[code].title,
      options.cause === undefined ? undefined : { cause: options.cause },
    );
    this.code = code;
    this.meta = options.meta ?? {};
  }

  get row(): ErrorRow {
    return ERRORS[this.code];
  }

  /** RFC 9457 problem details. `instance` is the request id. */
  toProblem(instance?: string): Record<string, unknown> {
    return {
      // Spread first, so that a key of `meta` cannot replace a member that RFC 9457 defines.
      ...this.meta,
      type: `urn:templatecenter:problem:${this.code}`,
      title: this.row.title,
      status: this.row.status,
      detail: this.message,
      code: this.code,
      retryable: this.row.retryable,
      ...(instance === undefined ? {} : { instance }),
    };
  }
}

export const isErrorCode = (code: string): code is ErrorCode => Object.hasOwn(ERRORS, code);

export const isAppError = (error: unknown, code?: ErrorCode): error is AppError =>
  error instanceof AppError && (code === undefined || error.code === code);

/** Frames of a stack that a library has put into its message, or that came from another thread. */
const FRAMES = /\n[ \t]+at [^\n]*/g;

/**
 * Joins the messages of an error and its causes with `: `, outermost first. Stacks belong in logs,
 * so they are left out.
 */
export function errorText(error: unknown): string {
  const parts: string[] = [];
  for (let at = error; at !== undefined && parts.length < 6;) {
    const said =
      at instanceof Error ? at.message : typeof at === "string" ? at : JSON.stringify(at);
    const text = said.replaceAll(FRAMES, "");
    if (text !== "" && !parts.some((part) => part.includes(text))) parts.push(text);
    at = at instanceof Error ? at.cause : undefined;
  }
  return parts.join(": ") || "unknown error";
}

/**
 * Reports whether a name means no template, and may therefore mean an image. A tag whose template
 * was deleted must not start a stranger's image of that name.
 */
export const isUnknownTemplate = (error: unknown): error is AppError =>
  isAppError(error, "template_not_found") && !("tag" in error.meta);
