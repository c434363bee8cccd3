/** Names of templates and snapshots as E2B's clients write them: `name:tag` or `team/name:tag`. */
import {
  AppError,
  toGuestSpec,
  isAppError,
  type Services,
  type SnapshotInfo,
  type TemplateInfo,
} from "../../../domain/index.ts";
import { cubeSnapshot, cubeTemplate } from "./cube-views.ts";

/** Tag of what was named without one. */
export const DEFAULT_TAG = "default";
const MEBIBYTE = 1_048_576;

interface Name {
  readonly name: string;
  readonly tag: string;
}

export function parseName(text: string): Name {
  const [name = "", tag = DEFAULT_TAG] = (text.trim().split("/").at(-1) ?? "").split(":");
  return { name, tag };
}

/** The name of a template here. Names of this cluster have few kinds of characters. */
export function toOwnName(name: string, tag: string): string {
  const whole = tag === DEFAULT_TAG ? name : `${name}-${tag}`;
  return whole.toLowerCase().replaceAll(/[^a-z0-9-]+/g, "-");
}

/** The display name under which a snapshot is stored. */
export function toDisplayName(text: string): string {
  const { name, tag } = parseName(text);
  return tag === DEFAULT_TAG ? name : `${name}:${tag}`;
}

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
export function snapshotView(one: SnapshotInfo, isForE2b: boolean) {
  const { snapshot_id, display_name } = one;
  const named = display_name !== "";
  return isForE2b
    ? {
        snapshotID: named ? qualified(display_name) : snapshot_id,
        names: named ? [qualified(display_name)] : [],
      }
    : { snapshotID: snapshot_id, names: [display_name || snapshot_id], ...cubeSnapshot(one) };
}

/**
 * Finds a template or snapshot by its id or name. `name:tag` also finds this cluster's tag
 * `name-tag`, because its own tags have no colon.
 * @throws AppError template_not_found
 */
export function findTemplate(services: Services, text: string): TemplateInfo {
  const { name, tag } = parseName(text);
  const names = [text, ...(tag === DEFAULT_TAG ? [name] : []), toOwnName(name, tag)];
  if (tag === "latest") names.push(name);
  for (const one of names) {
    if (one === "") continue;
    try {
      return services.templates.get(one);
    } catch (error) {
      if (!isAppError(error, "template_not_found")) throw error;
    }
  }
  const named = snapshotsNamed(services, text);
  const snapshot = named.find(({ status }) => status === "READY") ?? named[0];
  if (snapshot !== undefined) return services.templates.get(snapshot.snapshot_id);
  throw new AppError("template_not_found", `template ${JSON.stringify(text)} not found`);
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

export function templateView(services: Services, template: TemplateInfo, envdVersion: string) {
  const { template_id, display_name, created_at, updated_at, status, job_id } = template;
  const names = display_name === "" ? [] : [display_name];
  return {
    templateID: template_id,
    buildID: job_id === "" ? template_id : job_id,
    names,
    aliases: names,
    public: false,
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
