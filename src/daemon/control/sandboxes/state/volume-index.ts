/** Finds the sandboxes that name a volume without a pass over all of them. */
import { listNeededKeys, qualifiedName, type SandboxInfo } from "../../../../domain/index.ts";

/** A temporary guest needs no volume, but has one. */
function listKeys(info: SandboxInfo): string[] {
  const own = [...(info.volumes ?? []), ...(info.mounts ?? [])];
  return [...own.map(({ name }) => qualifiedName(info.project, name)), ...listNeededKeys(info)];
}

export class VolumeIndex {
  /** Sandbox ids by a volume's qualified name, and the reverse. */
  readonly #ids = new Map<string, Set<string>>();
  readonly #keys = new Map<string, readonly string[]>();

  /** Adds the sandbox, or follows a change of its volumes. */
  set(info: SandboxInfo): void {
    const { sandbox_id: id } = info;
    this.delete(id);
    const keys = listKeys(info);
    if (keys.length > 0) this.#keys.set(id, keys);
    for (const key of keys) this.#ids.set(key, (this.#ids.get(key) ?? new Set<string>()).add(id));
  }

  delete(sandboxId: string): void {
    for (const key of this.#keys.get(sandboxId) ?? []) {
      const ids = this.#ids.get(key);
      if (ids?.delete(sandboxId) === true && ids.size === 0) this.#ids.delete(key);
    }
    this.#keys.delete(sandboxId);
  }

  /** Lists the ids of the sandboxes that name the volume, or without a key any volume. */
  list = (key?: string): string[] => [
    ...(key === undefined ? this.#keys.keys() : (this.#ids.get(key) ?? [])),
  ];

  /** Lists the ids of the sandboxes that name one of this sandbox's volumes. */
  listSharing = (info: SandboxInfo): string[] => [
    ...new Set(listKeys(info).flatMap((key) => this.list(key))),
  ];
}
