/** Says which volumes a sandbox needs. */
import { qualifiedName } from "../access/ownership.ts";
import { listVolumeNames } from "../guest/volumes/mount.ts";
import type { SandboxInfo } from "./sandbox.ts";

export interface NeededVolume {
  readonly name: string;
  /** The sandbox has the volume in `mounts`, so it can use the volume from any node. */
  readonly shared: boolean;
}

/** A temporary guest needs no volume: it works for another sandbox or for a request. */
export function listNeededVolumes(info: SandboxInfo): NeededVolume[] {
  if (info.purpose !== undefined) return [];
  const names = [...listVolumeNames(info), ...listVolumeNames({ mounts: info.deferred_mounts })];
  const served = info.served_volumes ?? [];
  return [...new Set([...names, ...served])].map((name) => ({
    name,
    shared: info.mounts !== undefined || !names.includes(name),
  }));
}

export const listNeededKeys = (info: SandboxInfo): string[] =>
  listNeededVolumes(info).map(({ name }) => qualifiedName(info.project, name));

/** Groups the items that share a volume, also by way of other items. Keeps their order. */
export function groupByVolumes<T>(
  items: readonly T[],
  listKeys: (item: T) => readonly string[],
): T[][] {
  const parents = new Map<string, string>();
  const findRoot = (key: string): string => {
    const parent = parents.get(key);
    return parent === undefined ? key : findRoot(parent);
  };
  for (const item of items) {
    const [first = "", ...others] = new Set(listKeys(item).map(findRoot));
    for (const root of others) parents.set(root, first);
  }
  const groups = new Map<string | number, T[]>();
  for (const [index, item] of items.entries()) {
    const [key] = listKeys(item);
    const id = key === undefined ? index : findRoot(key);
    groups.set(id, [...(groups.get(id) ?? []), item]);
  }
  return [...groups.values()];
}

/** Returns the node that is named most often; among equals, the first. */
export function findCommonestNode(nodeIds: readonly string[]): string | undefined {
  const counts = new Map<string, number>();
  for (const nodeId of nodeIds) counts.set(nodeId, (counts.get(nodeId) ?? 0) + 1);
  return [...counts].sort((a, b) => b[1] - a[1])[0]?.[0];
}
