/** What the containers and clients of 0.3.0 need before and after a creation, a start and a deletion. */
import type { CallContext, RunSandboxRequest } from "../../../../domain/index.ts";
import type { Sandboxes } from "../../sandboxes/sandboxes.ts";
import type { NodeVolumes } from "../../volumes/volume-service.ts";
import type { SandboxStarts } from "../starts.ts";
import { DeferredMounts, type DeferredDeps } from "./deferred-mounts.ts";
import { withoutEnclosedVolumes } from "./enclosed-volumes.ts";
import { FolderVolumes, type FolderDeps } from "./folder-volumes.ts";
import { ReleasedRows, type RowDeps } from "./released-rows.ts";

interface ReleasedDeps
  extends Omit<FolderDeps, "rows">, Omit<DeferredDeps, "folderVolumes">, RowDeps {
  readonly sandboxes: Sandboxes;
  readonly volumeService: NodeVolumes;
  readonly starts: Pick<SandboxStarts, "lease" | "resume">;
}

export class ReleasedContainers {
  readonly rows: ReleasedRows;
  readonly #deps: ReleasedDeps;
  readonly #folderVolumes: FolderVolumes;
  readonly #deferred: DeferredMounts;

  constructor(deps: ReleasedDeps) {
    this.#deps = deps;
    this.rows = new ReleasedRows(deps);
    this.#folderVolumes = new FolderVolumes({ ...deps, rows: this.rows });
    this.#deferred = new DeferredMounts({ ...deps, folderVolumes: this.#folderVolumes });
  }

  /** Adapts the mounts of a new sandbox to the volumes of 0.3.0. @throws AppError as `DeferredMounts.defer` */
  async adaptRequest(request: RunSandboxRequest, context: CallContext): Promise<RunSandboxRequest> {
    const { volumeService } = this.#deps;
    const kept = await withoutEnclosedVolumes(volumeService, request, context.caller?.project);
    return this.#deferred.defer(kept, context);
  }

  /** Converts the row of a sandbox that a client of 0.3.0 has just created. */
  convertNew = (id: string): Promise<void> =>
    this.rows.convert(id, { isNew: true }).catch(() => this.rows.queue.add(id));

  /** Completes the `mounts` of a sandbox before its start or lease. */
  async prepare(id: string): Promise<void> {
    await this.rows.convert(id);
    await this.#deferred.settle(id);
  }

  /** Like `Sandboxes.remove`, and first saves the folders that stand for volumes. */
  remove: Sandboxes["remove"] = async (idOrName, by, withVolumes) => {
    const { sandboxes } = this.#deps;
    const id = sandboxes.resolveId(idOrName);
    if (sandboxes.findRow(id)?.info.status !== "STARTING")
      await this.#folderVolumes.beforeDeletion(id, withVolumes);
    await sandboxes.remove(id, by, withVolumes);
  };
}
