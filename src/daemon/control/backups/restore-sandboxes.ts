/**
 * Creates a backup's sandboxes on this node, paused or stopped. No existing sandbox is changed. Each
 * arrives under the row of a move that nobody commits, so the next daemon undoes an interrupted one.
 */
import {
  AppError,
  NO_OWNER,
  ROOTFS_FILE,
  assertLabelsKnown,
  errorText,
  isAppError,
  networkKey,
  ownerRecordId,
  qualifiedName,
  restoredNetwork,
  restoredSandbox,
  sandboxKeys,
  toSandboxTrouble,
  unsupportedError,
  type BackupRecords,
  type DriverMoves,
  type Restored,
  type RuntimeDriver,
  type SandboxInfo,
  type SandboxTrouble,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { deleteRow, deletedRow, writeRow } from "../ownership/moves/move-rows.ts";
import type { SandboxRpc } from "../sandboxes/cluster/sandbox-rpc.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { OwnFiles, type OwnFileDeps } from "./own-files.ts";
import type { Backup } from "./read.ts";
import type { RestoredFiles } from "./restore-files.ts";
import type { RestoredVolumes } from "./restore-volumes.ts";
import type { SavedSandbox } from "./sandbox-format.ts";

export interface RestoredSandboxDeps
  extends OwnFileDeps, NodeDeps<"nodeId" | "clock" | "catalog" | "records" | "nodes"> {
  readonly driver: RuntimeDriver;
  readonly sandboxes: Pick<Sandboxes, "handOver" | "gate">;
  readonly sandboxRpc: Pick<SandboxRpc, "find" | "claimSandbox">;
  readonly inventory: Pick<Inventory, "saved">;
}

interface Sources {
  readonly backup: Backup;
  readonly files: Pick<RestoredFiles, "installArtifact" | "completeShared">;
  readonly volumes: Pick<RestoredVolumes, "findOutcome">;
  readonly warnings: string[];
}

const toLabel = ({ sandbox_id, name, project }: SandboxInfo): string =>
  qualifiedName(project, name ?? sandbox_id);

/**
 * Says why the guest's memory cannot be used: it has cached what its volumes contained.
 * @throws AppError volume_not_found if a restore on another node could bring both back
 */
function whyWithoutMemory(info: SandboxInfo, { volumes }: Sources): string | undefined {
  if (info.status === "STOPPED") return undefined;
  let why = info.lease && "it was booted without its command";
  for (const { name, read_only } of info.volumes ?? []) {
    const outcome = volumes.findOutcome(qualifiedName(info.project, name));
    if (outcome === "failed")
      throw new AppError("volume_not_found", `its volume ${name} could not be created`);
    if (outcome === undefined || (read_only !== true && outcome.sandbox_id !== info.sandbox_id))
      why = `its volume ${name} was not restored with it`;
  }
  return why;
}

export class RestoredSandboxes {
  readonly #deps: RestoredSandboxDeps;
  readonly #files: OwnFiles<SavedSandbox>;

  constructor(deps: RestoredSandboxDeps) {
    this.#deps = deps;
    this.#files = new OwnFiles(deps);
  }

  begin = (saved: SavedSandbox) =>
    this.#files.begin(saved, saved.files, () => this.#assertAbsent(saved.row.info));
  finish = (): Promise<void> => this.#files.finish();
  drop = (): Promise<void> => this.#files.drop();

  /** @throws AppError sandbox_already_exists; peer_unreachable if nothing tells that it still exists */
  async #assertAbsent(info: SandboxInfo): Promise<void> {
    const { sandboxRpc, inventory } = this.#deps;
    const exists = new AppError("sandbox_already_exists");
    for (const key of sandboxKeys(info)) {
      if (inventory.saved.find("sandbox", key).length > 0) throw exists;
      const { location } = await sandboxRpc.find(key).catch((error: unknown) => {
        throw isAppError(error, "name_ambiguous") ? exists : error;
      });
      if (location === undefined || location.isEnded) continue;
      if (location.isUnreachable !== true) throw exists;
      const text = `it is on ${location.nodeId}, which does not respond: if that node is lost, \`cluster remove\` it`;
      throw new AppError("peer_unreachable", text);
    }
  }

  /** Asks for no quota: a project that was over its limit must not lose its data. */
  async #install(saved: SavedSandbox, paths: readonly string[], sources: Sources): Promise<void> {
    const { driver, records, store, sandboxRpc, clock, nodeId } = this.#deps;
    const { backup, files, warnings } = sources;
    const { row, artifact, taken_at: takenAt } = saved;
    const { moves } = driver;
    if (moves === undefined) throw unsupportedError(driver.name, "move");
    const { project } = row.info;
    if (project !== undefined && records.get("project", project) === undefined)
      throw new AppError("project_not_found", `its project ${project} does not exist`);
    assertLabelsKnown(row.info.labels, () => this.#deps.nodes.all());
    // The bucket may have brought a later state back meanwhile.
    await this.#assertAbsent(row.info);
    const why = whyWithoutMemory(row.info, sources);
    if (store.find(artifact.artifact_id)?.digest !== artifact.digest)
      await files.installArtifact(artifact, backup.origins);
    const all = saved.files.map(({ name }, index) => ({ name, path: paths[index] ?? "" }));
    for (const { name, digest } of saved.shared_files) {
      if (name !== ROOTFS_FILE && why === undefined)
        all.push({ name, path: await files.completeShared(digest, backup.origins) });
    }
    const withoutMemory = why !== undefined;
    const info = restoredSandbox(row.info, { nodeId, takenAt, nowMs: clock.now(), withoutMemory });
    const importFiles = () => moves.import(info.sandbox_id, all, { withoutMemory });
    await sandboxRpc.claimSandbox(sandboxKeys(info), () =>
      this.#arrive({ ...row, info }, moves, importFiles),
    );
    if (withoutMemory) warnings.push(`the sandbox ${toLabel(info)} is stopped, because ${why}`);
    await this.#rejoinNetworks(row.info, info, backup.records, warnings);
  }

  async #arrive(
    sandbox: SavedSandbox["row"],
    moves: DriverMoves,
    importFiles: () => Promise<void>,
  ) {
    const { sandboxes, catalog, random, driver, nodeId } = this.#deps;
    const { handOver, gate } = sandboxes;
    const { info, spec } = sandbox;
    const { sandbox_id: id } = info;
    const record_id = ownerRecordId("sandbox", id, info.created_at);
    const move = { move_id: random.uuid(), record_id, epoch: 0, from: NO_OWNER, to: nodeId };
    const row = { move, subject: { sandbox, volumes: [] } };
    handOver.expect(info, spec);
    let hasFiles = false;
    try {
      await writeRow(catalog, row);
      await handOver.protectTemplate(info);
      await importFiles();
      hasFiles = true;
      await moves.flush(id);
      const signal = new AbortController().signal;
      const options = { resumed: undefined, local: [deletedRow(row)], signal };
      await handOver.lock(id, () => handOver.adopt(sandbox, options));
      gate.forget(sandboxKeys(info));
    } catch (error) {
      if (hasFiles) await driver.remove(id);
      await deleteRow(catalog, row);
      throw error;
    } finally {
      handOver.settle(id);
    }
  }

  async #rejoinNetworks(
    before: SandboxInfo,
    info: SandboxInfo,
    { network: networks }: BackupRecords,
    warnings: string[],
  ): Promise<void> {
    for (const saved of networks.values()) {
      const member = saved.members.find(
        ({ sandbox_id, created_at }) =>
          sandbox_id === before.sandbox_id && created_at === before.created_at,
      );
      if (member === undefined) continue;
      const now = await this.#deps.records.update("network", networkKey(saved), (here) =>
        here?.network_id === saved.network_id ? restoredNetwork(here, member, info) : undefined,
      );
      if (now?.members.some(({ sandbox_id }) => sandbox_id === info.sandbox_id) !== true)
        warnings.push(
          `the sandbox ${toLabel(info)} has lost its place in the network ${saved.name}`,
        );
    }
  }

  /** Call this after the volumes' `install`. */
  async install(sources: Sources): Promise<Pick<Restored, "sandboxes" | "failed_sandboxes">> {
    const { sandboxes: all } = sources.backup;
    const [kept, failed]: [string[], SandboxTrouble[]] = [[], []];
    for (const saved of all) {
      const { info } = saved.row;
      try {
        await this.#files.use(saved, (paths) => this.#install(saved, paths, sources));
      } catch (error) {
        if (isAppError(error, "sandbox_already_exists")) kept.push(toLabel(info));
        else failed.push(toSandboxTrouble(info, errorText(error)));
      }
    }
    if (kept.length > 0)
      sources.warnings.push(`these sandboxes exist, and stay as they are: ${kept.join(", ")}`);
    return { sandboxes: all.length - kept.length - failed.length, failed_sandboxes: failed };
  }
}
