/**
 * Keeps the saved guests of templates that a backup has brought, until the restore's redo has
 * copied them. The backup's snapshots share the memory of these guests, so a guest that is started
 * anew would take its space a second time. After a restart, the redo starts the guest anew.
 */
import { join } from "node:path";
import {
  awaitsRestore,
  type DriverSnapshot,
  type Frozen,
  type SnapshotFile,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { ReplicaDeps } from "./deps.ts";
import { assertFits, importFrozen } from "./frozen-replicas.ts";

type Deps = Pick<
  ReplicaDeps,
  "driver" | "records" | "store" | "log" | "templatesDir" | "isolateGuests"
>;

export interface RestoredGuest {
  readonly template_id: string;
  /** The digest of the root filesystem below the guest. */
  readonly rootfs_digest: string;
  readonly is_isolated: boolean;
  readonly frozen: Frozen;
  readonly files: readonly Pick<SnapshotFile, "name" | "path">[];
}

const isBeingRestored = (template: TemplateRecord | undefined): boolean =>
  awaitsRestore(template) || template?.status === "PENDING" || template?.status === "CREATING";

export class RestoredGuests {
  readonly #deps: Deps;
  /** By template id. */
  readonly #guests = new Map<string, DriverSnapshot>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  find = (templateId: string): DriverSnapshot | undefined => this.#guests.get(templateId);

  /**
   * Does nothing unless this node could have made that guest for a template that awaits its redo.
   * @throws AppError snapshot_incompatible, snapshot_failed
   */
  async add({ template_id: id, frozen, files, ...guest }: RestoredGuest): Promise<void> {
    const { records, store, templatesDir, isolateGuests } = this.#deps;
    const template = records.get("template", id);
    if (template === undefined || !awaitsRestore(template) || this.#guests.has(id)) return;
    const rootfs = store.find(template.artifact_id ?? "");
    if (rootfs?.digest !== guest.rootfs_digest || guest.is_isolated !== isolateGuests) return;
    const { signal } = new AbortController();
    await assertFits(this.#deps, template, frozen, signal);
    // The next start of the daemon removes a folder that is no replica.
    const dir = join(templatesDir, `${id}.restored`);
    const place = { files, rootfsPath: rootfs.path, dir, signal };
    this.#guests.set(id, await importFrozen(this.#deps, template, frozen, place));
    await this.dropUnneeded(id);
  }

  /** Never rejects. */
  async dropUnneeded(templateId: string): Promise<void> {
    const { driver, records, log } = this.#deps;
    const guest = this.#guests.get(templateId);
    if (guest === undefined || isBeingRestored(records.get("template", templateId))) return;
    this.#guests.delete(templateId);
    await driver.removeSnapshot(guest).catch((err: unknown) => {
      log.warn("a restored guest stays until the next start", { template_id: templateId, err });
    });
  }
}
