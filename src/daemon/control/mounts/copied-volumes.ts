/**
 * Creates the volumes of forks, and of sandboxes that start from a snapshot with volumes. An
 * anonymous volume is a part of its sandbox, so each copy gets its own volume, which the driver fills.
 */
import {
  ANONYMOUS_LABEL,
  AppError,
  type CreateVolumeRequest,
  type RunSandboxRequest,
  type RuntimeDriver,
  type SandboxInfo,
  type SavedVolume,
  listWrittenVolumes,
  qualifiedName,
  readOwner,
  withoutFields,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { RunInput, WithForkVolumes } from "../sandboxes/operations/start.ts";
import { findAnonymousDisk } from "../volumes/anonymous-disks.ts";
import type { CleanupPlans } from "../volumes/cleanup-plans.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import type { StoredVolume, Volumes } from "../volumes/volume-store.ts";

interface CopyDeps extends NodeDeps<"random"> {
  readonly driver: Pick<RuntimeDriver, "volumes">;
  readonly volumes: Pick<Volumes, "get">;
  readonly volumeService: Pick<NodeVolumes, "create">;
  readonly cleanupPlans: Pick<CleanupPlans, "plan">;
}

interface NewVolumes {
  readonly actor: string;
  readonly project: string | undefined;
  readonly requests: readonly CreateVolumeRequest[];
}

/** @throws AppError invalid_request */
function assertFitsBeside(
  saved: readonly SavedVolume[],
  { volumes = [], mounts = [] }: RunSandboxRequest,
): void {
  if (volumes.length > 0) {
    const what = "the snapshot has anonymous volumes, so further volumes must be shared";
    throw new AppError("invalid_request", `${what}: add \`:share\`, or use \`mounts\``);
  }
  for (const { path } of saved.flatMap((volume) => volume.mounts)) {
    const outer = mounts.find((mount) => `${path}/`.startsWith(`${mount.path}/`));
    if (outer === undefined) continue;
    const what = `the volume ${outer.name} would hide the snapshot's own volume at ${path}`;
    throw new AppError("invalid_request", `${what}: choose another folder`);
  }
}

export class CopiedVolumes {
  readonly #deps: CopyDeps;

  constructor(deps: CopyDeps) {
    this.#deps = deps;
  }

  /** A volume that the original only reads stays shared. */
  withForkVolumes: WithForkVolumes = (original, count, fork) => {
    const { project, mounts = [] } = original;
    const copied = this.#listForked(original);
    const copies = Array.from({ length: count }, () =>
      copied.map((source) => ({ source, name: this.#newName() })),
    );
    const toMounts = (volumes: (typeof copies)[number]) =>
      mounts.map(({ anonymous: _anonymous, ...mount }) => {
        const own = volumes.find(({ source }) => source.name === mount.name);
        return own === undefined ? mount : { ...mount, name: own.name, anonymous: true };
      });
    const requests = copies.flat().map(({ name, source }) => {
      const { size_bytes, labels } = source;
      return { name, size_bytes, labels, owner: readOwner(source) };
    });
    return this.#withNew(
      { actor: "fork", project, requests },
      () => fork(copies.map(toMounts)),
      (results) => results.every(({ error }) => error === undefined),
    );
  };

  /** Adds the snapshot's volumes to a start, as its first mounts. */
  async withSavedVolumes<T>(input: RunInput, start: (input: RunInput) => Promise<T>): Promise<T> {
    const { request, effective, snapshot, from, startedBy } = input;
    const { saved_volumes: saved } = effective;
    if (saved === undefined) return start(input);
    // The root filesystem of a commit has the volumes' files in ordinary folders.
    if (from === "image" || !(await this.#deps.driver.volumes?.areSavedIn(snapshot)))
      return start({ ...input, effective: withoutFields(effective, "saved_volumes") });
    assertFitsBeside(saved, request);
    const named = saved.map((volume) => ({ ...volume, name: this.#newName() }));
    const own = named.flatMap(({ name, mounts }) =>
      mounts.map((mount) => ({ ...mount, name, anonymous: true })),
    );
    const common = { labels: { [ANONYMOUS_LABEL]: "" }, owner: readOwner(request) };
    const requests = named.map(({ name, size_bytes }) => ({ name, size_bytes, ...common }));
    const mounts = [...own, ...(request.mounts ?? [])];
    return this.#withNew({ actor: "snapshot", project: startedBy?.project, requests }, () =>
      start({ ...input, request: { ...withoutFields(request, "volumes"), mounts } }),
    );
  }

  #newName = (): string => Buffer.from(this.#deps.random.bytes(32)).toString("hex");

  /** @throws AppError sandbox_has_volumes */
  #listForked(info: SandboxInfo): StoredVolume[] {
    return listWrittenVolumes(info).map(({ name }) => {
      const volume = findAnonymousDisk(this.#deps.volumes, info, name);
      if (volume !== undefined) return volume;
      const what = `sandbox ${info.sandbox_id} writes the volume ${qualifiedName(info.project, name)}`;
      throw new AppError(
        "sandbox_has_volumes",
        `${what}, and a fork copies only anonymous volumes whose disks the sandbox has`,
      );
    });
  }

  async #withNew<T>(
    { actor, project, requests }: NewVolumes,
    start: () => Promise<T>,
    haveAllStarted: (result: T) => boolean = () => true,
  ): Promise<T> {
    const { random, volumeService, cleanupPlans } = this.#deps;
    const context = { requestId: random.uuid(), actor, caller: { actor, project } };
    const plan = await cleanupPlans.plan(requests.map(({ name }) => qualifiedName(project, name)));
    let hasFailed = true;
    try {
      for (const request of requests) await volumeService.create(request, context);
      const result = await start();
      hasFailed = !haveAllStarted(result);
      return result;
    } finally {
      // The cleanup keeps the volumes of the copies that have started.
      await (hasFailed ? plan.run() : plan.cancel());
    }
  }
}
