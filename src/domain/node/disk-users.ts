/** Names the objects that take the most of a node's disk. */
import { formatBytes } from "../base/bytes.ts";

/** One object on a node's disk, or all uploads or cached build steps of one project. */
export interface DiskUser {
  /** A key of `KIND_TEXTS`, or a kind that only the reporting node knows. */
  readonly kind: string;
  /** The id of a sandbox, snapshot or job, or the name of a volume. Absent for a sum. */
  readonly id?: string | undefined;
  readonly project?: string | undefined;
  readonly bytes: number;
}

const KIND_TEXTS: Readonly<Record<string, string>> = {
  checkpoint: "the checkpoint of",
  build: "the build in job",
  build_cache: "cached build steps",
};

const MAX_DISK_USERS = 5;

/** Such as `sandbox sb-1 of project acme (1.2 GiB)`. */
function diskUserText({ kind, id, project, bytes }: DiskUser): string {
  const owner = project === undefined ? undefined : `of project ${project}`;
  const words = [KIND_TEXTS[kind] ?? kind, id, owner, `(${formatBytes(bytes)})`];
  return words.filter((word) => word !== undefined).join(" ");
}

export interface LargestUsers {
  readonly objects: readonly DiskUser[];
  readonly projects: readonly { readonly project: string; readonly bytes: number }[];
}

/** Blank without objects. */
export const largestObjectsText = (largest: LargestUsers | undefined, count = MAX_DISK_USERS) =>
  (largest?.objects ?? []).slice(0, count).map(diskUserText).join(", ");

/** Blank without projects. */
export const largestProjectsText = (largest: LargestUsers | undefined, count = MAX_DISK_USERS) =>
  (largest?.projects ?? [])
    .slice(0, count)
    .map(({ project, bytes }) => `${project} (${formatBytes(bytes)})`)
    .join(", ");

/** Sums up bytes by project. What belongs to no project has the blank name. */
export function sumByProject(
  items: readonly Pick<DiskUser, "project" | "bytes">[],
): Map<string, number> {
  const sums = new Map<string, number>();
  for (const { project = "", bytes } of items) sums.set(project, (sums.get(project) ?? 0) + bytes);
  return sums;
}

export function findLargestUsers(users: readonly DiskUser[]) {
  const largest = <T extends { readonly bytes: number }>(items: readonly T[]): T[] =>
    items
      .filter(({ bytes }) => bytes > 0)
      .sort((a, b) => b.bytes - a.bytes)
      .slice(0, MAX_DISK_USERS);
  const projects = [...sumByProject(users)].flatMap(([project, bytes]) =>
    project === "" ? [] : [{ project, bytes }],
  );
  return { objects: largest(users), projects: largest(projects) };
}
