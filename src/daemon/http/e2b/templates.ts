/** Finds templates and snapshots for E2B's clients, and shows them in their form. */
import {
  isShared,
  splitName,
  toGuestSpec,
  type Services,
  type SnapshotInfo,
  type TemplateInfo,
} from "../../../domain/index.ts";
import { cubeSnapshot, cubeTemplate } from "./cube-views.ts";
import {
  DEFAULT_TAG,
  currentName,
  findByDashedName,
  findExisting,
  formatName,
  parseName,
  toBareTagName,
  toTagName,
} from "./names.ts";

const MEBIBYTE = 1_048_576;

/** The display name under which a snapshot is stored. */
export const toDisplayName = (text: string): string => formatName(parseName(text));

const qualified = (displayName: string): string =>
  displayName.includes(":") ? displayName : `${displayName}:${DEFAULT_TAG}`;

type SnapshotLists = Pick<Services, "snapshots">;

/** All snapshots with the name or id, newest first. */
export function snapshotsNamed(services: SnapshotLists, text: string): readonly SnapshotInfo[] {
  const name = toDisplayName(text);
  if (name === "") return [];
  const byId = services.snapshots.list({ snapshot_id: parseName(text).name }).items;
  return byId.length > 0 ? byId : services.snapshots.list({ name, limit: 100 }).items;
}

/**
 * E2B's clients get the qualified name as the id, as from E2B. Others get the id, which alone
 * distinguishes snapshots with the same name.
 */
export function snapshotView(snapshot: SnapshotInfo, isForE2b: boolean) {
  const { snapshot_id, display_name } = snapshot;
  const named = display_name !== "";
  return isForE2b
    ? {
        snapshotID: named ? qualified(display_name) : snapshot_id,
        names: named ? [qualified(display_name)] : [],
      }
    : { snapshotID: snapshot_id, names: [display_name || snapshot_id], ...cubeSnapshot(snapshot) };
}

function findSnapshot(services: Services, text: string): TemplateInfo | undefined {
  const named = snapshotsNamed(services, text);
  const snapshot = named.find(({ status }) => status === "READY") ?? named[0];
  return snapshot && services.templates.get(snapshot.snapshot_id);
}

/** Finds a template or snapshot by its id or name. */
export function lookUpTemplate(services: Services, text: string): TemplateInfo | undefined {
  const name = parseName(text);
  const team = splitName(text.trim()).project;
  return (
    findExisting(services, text) ??
    (team === undefined ? undefined : findExisting(services, `${team}/${toTagName(name)}`)) ??
    findExisting(services, toTagName(name)) ??
    findSnapshot(services, text) ??
    findByDashedName(services, name) ??
    (name.tag === "latest"
      ? (findExisting(services, name.name) ?? findExisting(services, toBareTagName(name.name)))
      : undefined)
  );
}

/** @throws AppError template_not_found */
export function findTemplate(services: Services, text: string): TemplateInfo {
  // The service words the refusal, because a project's has a hint.
  return lookUpTemplate(services, text) ?? services.templates.get(text);
}

/** Sizes of the template's guests; zeros while its first build runs. */
function guestSizes(services: Services, templateId: string) {
  try {
    const { cpuMillis, memoryMib } = toGuestSpec(services.templates.storedRequest(templateId));
    return { cpuCount: Math.max(1, Math.round(cpuMillis / 1_000)), memoryMB: memoryMib };
  } catch {
    return { cpuCount: 0, memoryMB: 0 };
  }
}

export const diskSizeMb = ({ artifact_size_bytes: bytes }: TemplateInfo): number =>
  Math.round(bytes / MEBIBYTE);

const BUILD_STATUS: Readonly<Record<string, string>> = {
  READY: "ready",
  PARTIALLY_READY: "ready",
  FAILED: "error",
};

/** The operator's templates that every project may run. */
export const isDefaultTemplate = (template: TemplateInfo): boolean =>
  template.project === undefined && isShared(template);

export function templateView(services: Services, template: TemplateInfo, envdVersion: string) {
  const { template_id, created_at, updated_at, status, job_id } = template;
  const name = currentName(services, template);
  const names = name === "" ? [] : [name];
  return {
    templateID: template_id,
    buildID: job_id === "" ? template_id : job_id,
    names,
    aliases: names,
    public: template.shared === true,
    isDefault: isDefaultTemplate(template),
    ...guestSizes(services, template_id),
    diskSizeMB: diskSizeMb(template),
    createdAt: created_at,
    updatedAt: updated_at,
    createdBy: null,
    lastSpawnedAt: null,
    spawnCount: 0,
    buildCount: 1,
    buildStatus: BUILD_STATUS[status] ?? "building",
    ...cubeTemplate(template),
    envdVersion,
  };
}
