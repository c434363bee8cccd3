/**
 * The allow-list for fields of records and log lines in a debug bundle. Numbers and booleans pass.
 * Any other field is hidden until it is listed here, so a new field cannot leak by default.
 */
import { REDACTED } from "../../domain/index.ts";
import type { CleanText } from "./texts.ts";

const toSet = (text: string): ReadonlySet<string> => new Set(text.trim().split(/\s+/));

/** Ids, times and words that this program chooses, and names of nodes and templates. */
const PLAIN = toSet(`
  purpose
  job_id retry_of_job_id template_id snapshot_id sandbox_id artifact_id resource_id parent_id
  origin_sandbox_id last_job_id forked_from trace_id cluster_id node_id peer_id token_id
  node peer owner submitted_to worked_by workers no_room_on target_nodes desired_nodes voters alive
  time at since created_at updated_at started_at ended_at deadline_at joined_at expires_at end_at
  idle_end_at paused_at due_at liveness_since certificate_ends_at
  status phase last_error_phase resume_phase template_status artifact_status compat_status
  compat_policy operation redo_mode resource_type kind mode liveness on_timeout code error_code
  digest artifact_digest source_image_digest state_hash template_spec_fingerprint
  version guest_image_version agent_version kernel_version qemu_version accelerator driver
  level module method route door signal verb protocol log_level needs_restart check result
  display_name instance_type writable_layer_size node_ip addresses channel
  artifact_ids origin_node_id network_type storage_backend spec queue restart restarted_at
  cpu_identity cpu_features cpu_models unloadable_qemu cpu_address_bits cpu_counters arm_revision tsc_mhz arm_steal_time
  arm_features data_id
`);

/** Free text, which is searched for secrets. */
const TEXTS = toSet(`
  msg err error reason why problem detail advice fix note warning error_message last_error
  write_error driver_detail driver_error source_image_ref image_info request_id actor started_by
  id name path dir folder host address url collector was state outcome action step webhook subject
  data_dir cause remedy
`);

/**
 * Objects whose fields are checked recursively. Objects with user-chosen keys, such as labels, are
 * not listed.
 */
const NESTED = toSet(`
  quorum members leaders sessions divergence entries warnings messages tokens storage wire
  retention versions_extra phases replicas redo timings end checks retention_rule guest_support
  architecture architectures platform variant_of kvm_diagnosis
`);

/** A line of a log file may be any JSON, even JSON that is nested too deeply for the stack. */
const MAX_LEVELS = 16;

function redactField(name: string, value: unknown, clean: CleanText, level: number): unknown {
  if (level > MAX_LEVELS) return REDACTED;
  if (Array.isArray(value)) return value.map((item) => redactField(name, item, clean, level + 1));
  if (typeof value === "string") {
    return value === "" || PLAIN.has(name) ? value : TEXTS.has(name) ? clean(value) : REDACTED;
  }
  if (typeof value !== "object" || value === null) return value;
  const isAllowed = NESTED.has(name) || Object.keys(value).length === 0;
  return isAllowed ? redactFields(value, clean, level + 1) : REDACTED;
}

export const redactFields = (
  fields: object,
  clean: CleanText,
  level = 0,
): Record<string, unknown> =>
  Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, redactField(name, value, clean, level)]),
  );

export const jsonText = (value: unknown): string => `${JSON.stringify(value, null, 2)}\n`;
