/** The columns, fields and filters of each kind of object. */
import {
  AppError,
  endText,
  formatBytes,
  qualifiedName,
  reachedPercent,
  toExitCode,
  shortenImage,
  splitLocalImage,
  toImageTitle,
  describeStatus,
  sandboxState,
} from "../../domain/core.ts";
import type {
  JobInfo,
  NetworkRecord,
  SandboxInfo,
  SecretInfo,
  SnapshotInfo,
  TemplateInfo,
  VolumeInfo,
} from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { splitPair } from "../kit/pair-files.ts";
import { listAll } from "../../client/api/pages.ts";
import { portsText, usedText, usersText } from "./cells.ts";
import type { ListView } from "./print.ts";
import { parseReferencePattern } from "../../formats/oci/reference-pattern.ts";
import { NamePatterns } from "../../client/api/name-patterns.ts";

export { printList } from "./print.ts";

const isIdOf = (id: string, typed: string): boolean =>
  id.startsWith(typed) || id.replace(/^[a-z]+-/, "").startsWith(typed);

const hasStatus = ({ status }: { status: string }, typed: string): boolean =>
  status === typed.toUpperCase();

const hasSavedStatus = (saved: TemplateInfo | SnapshotInfo, typed: string): boolean =>
  [saved.status, describeStatus(saved)].includes(typed.toUpperCase());

function hasLabel({ labels }: { labels: Readonly<Record<string, string>> }, typed: string) {
  if (!typed.includes("=")) return Object.hasOwn(labels, typed);
  const [key, value] = splitPair(typed);
  return labels[key] === value;
}

export function isImage(info: string, typed: string): boolean {
  const [, digest = ""] = /(@sha256:[0-9a-f]{64})$/.exec(typed) ?? [];
  if (typed === "" || !info.endsWith(digest)) return false;
  return [typed, `${typed}:latest`].map(shortenImage).includes(shortenImage(info));
}

const namePatterns = new NamePatterns();

/** As in docker, the filter is a regular expression, in which a name may begin with a slash. */
const hasName = (name: string | undefined, typed: string): boolean =>
  name !== undefined && namePatterns.test(typed.replace(/^(\^?)\/\??(?=.)/, "$1"), name);

/** As a shell reports it. Undefined unless the sandbox has ended with its command. */
const exitCode = ({ end }: SandboxInfo): number | undefined =>
  end?.signal === undefined ? end?.exit_code : 128 + end.signal;

const STATES = ["STARTING", "RUNNING", "ASLEEP", "PAUSED", "STOPPED", "DELETED", "UNREACHABLE"];
const DOCKER_STATES: Readonly<Record<string, string>> = { EXITED: "STOPPED", CREATED: "STARTING" };

function hasState(sandbox: SandboxInfo, typed: string): boolean {
  const state = DOCKER_STATES[typed.toUpperCase()] ?? typed.toUpperCase();
  if (STATES.includes(state)) return [sandbox.status, sandboxState(sandbox)].includes(state);
  const hint = `give one of: ${STATES.join(", ").toLowerCase()}`;
  throw new AppError("invalid_request", `--filter status=${typed} is unknown`, { meta: { hint } });
}

const DOCKER_STATUSES = {
  STARTING: "created",
  RUNNING: "running",
  PAUSED: "paused",
  STOPPED: "exited",
  DELETED: "exited",
};

/** The fields of `docker inspect` that scripts test. In docker, a paused container also runs. */
const DOCKER_FIELDS: ListView<SandboxInfo>["fields"] = {
  "State.Status": ({ status, main }) =>
    main?.pending === true && main.started_at === undefined ? "created" : DOCKER_STATUSES[status],
  "State.Running": ({ status, main }) =>
    (status === "RUNNING" || status === "PAUSED") &&
    (main === undefined || main.started_at !== undefined),
  "State.Paused": ({ status }) => status === "PAUSED",
  "State.OOMKilled": ({ end }) => end?.reason === "out_of_memory",
  "State.ExitCode": ({ end }) => (end === undefined ? 0 : toExitCode(end)),
  "State.FinishedAt": ({ end }) => end?.at ?? "0001-01-01T00:00:00Z",
  "Config.Labels": ({ labels }) => labels,
  RestartCount: ({ restart_count = 0 }) => restart_count,
};

/** Lists leave variants out, and names belong to their template. */
const getTemplateId = ({ template_id, variant_of }: SandboxInfo): string =>
  variant_of ?? template_id;

/** Up to this many templates are fetched one by one; the catalog may have thousands. */
const MAX_SINGLE_READS = 20;

/** Fetches the templates of the sandboxes by id. Those that are gone are left out. */
export async function fetchTemplates(
  client: Client,
  sandboxes: readonly SandboxInfo[],
): Promise<ReadonlyMap<string, TemplateInfo>> {
  const ids = [...new Set(sandboxes.map(getTemplateId))];
  const read = (id: string) =>
    client.call("GET /v1/templates/{id}", { params: { id } }).catch(() => []);
  const found =
    ids.length > MAX_SINGLE_READS
      ? await listAll(client, "GET /v1/templates", { query: { kind: "template" } })
      : (await Promise.all(ids.map(read))).flat();
  return new Map(found.map((template) => [template.template_id, template]));
}

export function sandboxView(templates: ReadonlyMap<string, TemplateInfo>): ListView<SandboxInfo> {
  const image = (sandbox: SandboxInfo) => templates.get(getTemplateId(sandbox))?.image_info ?? "";
  const imageTitle = (sandbox: SandboxInfo) =>
    toImageTitle(templates.get(getTemplateId(sandbox)) ?? {});
  const templateName = (sandbox: SandboxInfo) =>
    templates.get(getTemplateId(sandbox))?.display_name ?? "";
  const volumeNames = ({ mounts, volumes = [] }: SandboxInfo) =>
    (mounts ?? volumes).map(({ name }) => name);
  const isOf = (sandbox: SandboxInfo, typed: string): boolean =>
    templateName(sandbox) === typed ||
    [sandbox.template_id, getTemplateId(sandbox), sandbox.snapshot_id ?? ""].some((id) =>
      isIdOf(id, typed),
    ) ||
    [image(sandbox), ...(templates.get(getTemplateId(sandbox))?.image_names ?? [])].some((name) =>
      isImage(name, typed),
    );
  return {
    id: (sandbox) => sandbox.sandbox_id,
    createdAt: (sandbox) => sandbox.created_at,
    fields: {
      Name: (sandbox) => sandbox.name,
      Names: (sandbox) => sandbox.name,
      Template: (sandbox) => templateName(sandbox) || imageTitle(sandbox) || sandbox.template_id,
      Image: (sandbox) => imageTitle(sandbox),
      State: (sandbox) => sandboxState(sandbox).toLowerCase(),
      Status: (sandbox) =>
        sandboxState(sandbox) + (exitCode(sandbox) === undefined ? "" : ` (${exitCode(sandbox)})`),
      ExitCode: exitCode,
      Node: (sandbox) => sandbox.node_id,
      Owner: (sandbox) => sandbox.project ?? sandbox.started_by,
      Ports: (sandbox) => (sandbox.status === "RUNNING" ? portsText(sandbox) : ""),
      Labels: (sandbox) => sandbox.labels,
      Mounts: (sandbox) => volumeNames(sandbox).join(),
      Note: ({ note, end }) => note ?? (end && end.reason !== "exited" ? endText(end) : ""),
      ...DOCKER_FIELDS,
      "Config.Image": (sandbox) => imageTitle(sandbox),
    },
    columns: ["ID", "Name", "Template", "Status", "Node", "Owner", "Age", "Ports", "Note"],
    optional: ["Note"],
    filters: {
      id: (sandbox, typed) => isIdOf(sandbox.sandbox_id, typed),
      name: (sandbox, typed) => hasName(sandbox.name, typed),
      status: hasState,
      exited: (sandbox, typed) => String(exitCode(sandbox)) === typed,
      label: hasLabel,
      template: isOf,
      ancestor: isOf,
      node: (sandbox, typed) => sandbox.node_id === typed,
      owner: (sandbox, typed) => [sandbox.project, sandbox.started_by].includes(typed),
      volume: (sandbox, typed) => volumeNames(sandbox).includes(typed),
    },
  };
}

const hasOwner = ({ project }: { project?: string | undefined }, typed: string): boolean =>
  project === typed;

/** Objects without a project belong to the cluster's operator. */
const ownerText = ({ project }: { project?: string | undefined }): string => project ?? "operator";

/** Reports whether the tag by which the image was pulled now means another image, or nothing. */
const hasLostTag = ({ image, image_info, image_names }: TemplateInfo): boolean =>
  image?.digest !== undefined &&
  splitLocalImage(image_info) === undefined &&
  image_names?.some((name) => image_info.startsWith(name)) === false;

const withoutTag = (info: string): string => shortenImage(info).replace(/:[^:/]+$/, "");

function hasReference(template: TemplateInfo, typed: string): boolean {
  const { display_name, image_info, image_names = [] } = template;
  const isLost = hasLostTag(template) && !typed.includes("@");
  if (display_name === typed || (!isLost && isImage(image_info, typed))) return true;
  if (splitLocalImage(typed) !== undefined) return false;
  // The source of a build begins with the reference of its parent, which is another image.
  const source = image_info.includes(" + steps ") ? "" : shortenImage(image_info);
  return [display_name, isLost ? withoutTag(source) : source, ...image_names].some(
    parseReferencePattern(typed),
  );
}

const sizeText = (bytes: number | undefined): string => (bytes ? formatBytes(bytes) : "");

/** @param isTerminal scripts read the table by the positions of its columns */
export const templateView = (isTerminal = false): ListView<TemplateInfo> => ({
  id: (template) => template.template_id,
  createdAt: (template) => template.created_at,
  fields: {
    Name: (template) => template.display_name,
    Image: (template) =>
      hasLostTag(template) && !template.image_names?.length
        ? `${withoutTag(template.image_info)}:<none>`
        : toImageTitle(template),
    Status: describeStatus,
    Size: (template) => sizeText(template.artifact_disk_bytes ?? template.artifact_data_bytes),
    ImageState: (template) => template.image_state,
    OwnSize: ({ artifact_own_bytes: bytes }) => (bytes === undefined ? "" : formatBytes(bytes)),
    Shared: (template) => (template.shared === true ? "yes" : ""),
    Owner: ownerText,
    Labels: (template) => template.labels,
  },
  columns: [
    "ID",
    "Name",
    "Image",
    "Status",
    "Size",
    ...(isTerminal ? ["OwnSize", "ImageState"] : []),
    "Shared",
    "Owner",
    "Age",
  ],
  optional: ["OwnSize", "ImageState", "Shared"],
  filters: {
    id: (template, typed) => isIdOf(template.template_id, typed),
    name: (template, typed) => hasName(template.display_name, typed),
    reference: hasReference,
    status: hasSavedStatus,
    label: hasLabel,
    owner: hasOwner,
  },
});

export const SNAPSHOT_VIEW: ListView<SnapshotInfo> = {
  id: (snapshot) => snapshot.snapshot_id,
  createdAt: (snapshot) => snapshot.created_at,
  fields: {
    Name: (snapshot) => snapshot.display_name,
    Status: describeStatus,
    Sandbox: (snapshot) => snapshot.origin_sandbox_id,
    Node: (snapshot) => snapshot.origin_node_id,
    Size: (snapshot) => formatBytes(snapshot.rootfs_size_bytes_at_snapshot),
    Owner: ownerText,
  },
  columns: ["ID", "Name", "Status", "Sandbox", "Node", "Size", "Owner", "Age"],
  filters: {
    id: (snapshot, typed) => isIdOf(snapshot.snapshot_id, typed),
    name: (snapshot, typed) => snapshot.display_name.includes(typed),
    status: hasSavedStatus,
    node: (snapshot, typed) => snapshot.origin_node_id === typed,
    owner: hasOwner,
  },
};

export const VOLUME_VIEW: ListView<VolumeInfo> = {
  id: (volume) => qualifiedName(volume.project, volume.name),
  createdAt: (volume) => volume.created_at,
  fields: {
    Name: (volume) => qualifiedName(volume.project, volume.name),
    Node: (volume) => volume.node_id,
    Size: (volume) => formatBytes(volume.size_bytes),
    Used: usedText,
    UsedBy: usersText,
    Owner: (volume) => volume.project ?? volume.created_by,
  },
  columns: ["Name", "Node", "Size", "Used", "UsedBy", "Owner", "Age"],
  filters: {
    name: (volume, typed) => hasName(volume.name, typed),
    node: (volume, typed) => volume.node_id === typed,
    owner: (volume, typed) => [volume.project, volume.created_by].includes(typed),
    // A node that does not respond may have users that are not known here.
    dangling: ({ used_by, needed_by = [], unreachable, use_unknown_on }, typed) =>
      String(used_by.length + needed_by.length === 0 && !unreachable && !use_unknown_on) === typed,
  },
};

export const JOB_VIEW: ListView<JobInfo> = {
  id: (job) => job.job_id,
  createdAt: (job) => job.created_at,
  fields: {
    Operation: (job) => job.operation,
    Template: (job) => job.template_id,
    Status: (job) => job.status,
    Phase: (job) => job.phase,
    Progress: (job) => `${Math.floor(reachedPercent(job))}%`,
    Owner: ownerText,
    Error: (job) => job.error_message,
  },
  columns: ["ID", "Operation", "Template", "Status", "Phase", "Progress", "Owner", "Age", "Error"],
  optional: ["Error"],
  filters: {
    status: hasStatus,
    operation: (job, typed) => job.operation === typed.toUpperCase(),
    template: (job, typed) => isIdOf(job.template_id, typed),
    owner: hasOwner,
  },
};

export const NETWORK_VIEW: ListView<NetworkRecord> = {
  id: (network) => qualifiedName(network.project, network.name),
  createdAt: (network) => network.created_at,
  fields: {
    Name: (network) => qualifiedName(network.project, network.name),
    Subnet: (network) => network.subnet,
    Internal: (network) => String(network.internal),
    Sandboxes: (network) => String(network.members.length),
  },
  columns: ["Name", "Subnet", "Internal", "Sandboxes", "Age"],
  filters: { name: (network, typed) => hasName(network.name, typed) },
};

export const SECRET_VIEW: ListView<SecretInfo> = {
  id: (secret) => qualifiedName(secret.project, secret.name),
  createdAt: (secret) => secret.created_at,
  fields: {
    Name: (secret) => qualifiedName(secret.project, secret.name),
    Hosts: (secret) => secret.hosts.join(),
    Version: (secret) => String(secret.version),
  },
  columns: ["Name", "Hosts", "Version", "Age"],
  filters: { name: (secret, typed) => hasName(secret.name, typed) },
};
