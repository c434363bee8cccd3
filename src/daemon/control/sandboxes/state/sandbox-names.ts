/** Finds sandboxes, or their records, by id or name without a pass over all of them. */
import { parseReference, sandboxKeys, type SandboxInfo } from "../../../../domain/index.ts";

export class SandboxNames<T> {
  readonly #items = new Map<string, Set<T>>();
  readonly #keys = new Map<T, { readonly name: string | undefined; readonly keys: string[] }>();

  /** Adds the item, or follows a change of its name. */
  set(item: T, info: SandboxInfo): void {
    const known = this.#keys.get(item);
    if (known !== undefined && known.name === info.name) return;
    this.delete(item);
    const keys = sandboxKeys(info);
    this.#keys.set(item, { name: info.name, keys });
    for (const key of keys) this.#items.set(key, (this.#items.get(key) ?? new Set<T>()).add(item));
  }

  delete(item: T): void {
    for (const key of this.#keys.get(item)?.keys ?? []) {
      const items = this.#items.get(key);
      if (items?.delete(item) === true && items.size === 0) this.#items.delete(key);
    }
    this.#keys.delete(item);
  }

  /** Lists the items among which `findSandbox` chooses for the reference. */
  list(reference: string): T[] {
    return [...(this.#items.get(parseReference(reference).key) ?? [])];
  }
}
