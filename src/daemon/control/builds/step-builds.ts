/** Makes a template's root filesystem from the steps of a build. */
import {
  AppError,
  type Archives,
  type ArtifactRecord,
  type GuestOptions,
  type GuestSpec,
  type HttpRule,
  type ImageConfig,
  type JobLogLine,
  type JobPhase,
  type JobRecord,
  KeyedLock,
  LIMITS,
  type NetworkConfig,
  SCRATCH,
  type StoredArtifact,
  type StoredBuild,
  type StoredEgress,
  type WithSpace,
  architectureField,
  assertCapability,
  buildResources,
  builtConfig,
  findBuildParent,
  findStage,
  getArchitecture,
  isAppError,
  isImage,
  neededStages,
  parseStoredBuild,
  requireVariant,
  requiredCapability,
  toArtifactId,
  toGuestNetwork,
  toGuestSpec,
  toMachineKey,
  toPartedImage,
  toStepRulesPurpose,
} from "../../../domain/index.ts";
import type { ImageSupply } from "../artifacts/image-supply.ts";
import { compactManifest } from "../../../formats/packs/compact-manifest.ts";
import {
  canPublishChanges,
  locateRootfs,
  publishChanges,
  type ChangesDeps,
} from "../artifacts/publish-changes.ts";
import {
  FROM_STEPS,
  publishFile,
  publishStored,
  scratchFor,
  type About,
} from "../artifacts/publish-file.ts";
import { listDerivedPackages, type DerivedPackageDeps } from "../artifacts/derived-packages.ts";
import { snapshotBytes, withSpace } from "../disk/space.ts";
import { fetchHeld } from "../replicas/frozen-replicas.ts";
import type { Quotas } from "../quotas/quotas.ts";
import type { SecretKeys } from "../secrets/secret-keys.ts";
import type { BuildOwner } from "./build-disks.ts";
import type { GuestMemory } from "./build-guest.ts";
import { Stage, type StageParent, type StageDeps } from "./stage.ts";
import { sha256, type StepCache, type StepResult } from "./step-cache.ts";

export interface StepBuildDeps
  extends
    ChangesDeps,
    Pick<DerivedPackageDeps, "listPackages">,
    Pick<
      StageDeps,
      "egress" | "buildEgress" | "projects" | "projectSuspensions" | "readNodeCertificates"
    > {
  readonly cache: StepCache;
  readonly imageSupply?: Pick<ImageSupply, "ensure">;
  readonly secretKeys: Pick<SecretKeys, "decrypt">;
  readonly archives: Archives;
  readonly upload: StageDeps["upload"];
  readonly quotas: Pick<Quotas, "within" | "limits" | "measureDisk">;
  readonly buildDisks: StageDeps["buildDisks"];
  readonly memory: GuestMemory;
  readonly sandboxesDir: string;
  /** True if no guest gets a network. */
  readonly isolateGuests: boolean;
}

/** Callbacks into the job's run. */
export interface StepBuildHooks {
  readonly signal: AbortSignal;
  readonly say: (message: string, level?: "info" | "warn") => void;
  /** Logs a line with the fields that clients show as progress. */
  readonly announce: (message: string, step: JobLogLine["step"]) => void;
  /** Resolves when every line passed to `say` is stored. */
  readonly flush: () => Promise<void>;
  readonly enter: (phase: JobPhase, change?: Partial<JobRecord>) => Promise<unknown>;
  /** Makes the root filesystem of an image. */
  readonly image: (reference: string) => Promise<ArtifactRecord>;
  readonly isAvailable: (artifact: ArtifactRecord | undefined) => boolean;
}

export interface StepBuilds {
  /**
   * Returns the READY artifact that the steps have made. `fresh` is false if it existed.
   * @throws AppError build_step_failed, upload_not_found, driver_unsupported, template_not_found, …
   */
  make(
    job: JobRecord,
    hooks: StepBuildHooks,
  ): Promise<{ readonly artifact: ArtifactRecord; readonly fresh: boolean }>;
}

/** A root filesystem on this node, and what its sandboxes run. */
interface Parent {
  readonly artifact: ArtifactRecord;
  readonly file: StoredArtifact;
  readonly image: ImageConfig;
}

/** What the steps may reach and ask, and their host names and limits. */
interface Restrictions {
  readonly network?: NetworkConfig | undefined;
  readonly stepRules?: StoredEgress | undefined;
  readonly options?: GuestOptions | undefined;
  /** Absent without any. */
  readonly key?: string;
}

type Fetch = (artifact: ArtifactRecord, signal: AbortSignal) => Promise<unknown>;

/** Length of the hash that distinguishes builds on the same parent in lists. */
const HASH_CHARACTERS = 8;

const ORIGIN = { made_from: "steps" };

/** Attempts at an image's root filesystem whose holders are lost one after another. */
const FETCH_ATTEMPTS = 3;

/** Names what a build is made from. Equal steps on an equal parent have the same name. */
export function describeSource(build: StoredBuild): string {
  const { stages, image_changes: changes } = build;
  const done = stages.map((stage) => ({
    ...stage,
    at: "",
    steps: stage.steps.map(({ at: _at, force: _force, partial: _partial, ...step }) => step),
  }));
  return `${findBuildParent(build)} + steps ${sha256([done, changes]).slice(0, HASH_CHARACTERS)}`;
}

class StepBuild {
  readonly #deps: StepBuildDeps;
  readonly #build: StoredBuild;
  readonly #hooks: StepBuildHooks;
  readonly #guest: GuestSpec;
  readonly #restrictions: Restrictions;
  /** Part of all keys, so that a project finds and replaces only its own results. */
  readonly #owner: readonly string[];
  readonly #job: BuildOwner;
  /** The results of steps have no memory. */
  readonly #isOnDemand: boolean;
  readonly #stages = new Map<number, Stage>();
  /** Root filesystems of the stages that begin with an image or a template. */
  readonly #parents = new Map<number, Parent>();

  constructor(
    deps: StepBuildDeps,
    { build, restrictions }: { build: StoredBuild; restrictions: Restrictions },
    hooks: StepBuildHooks,
    { job_id, project, architecture, request }: JobRecord,
  ) {
    this.#isOnDemand = request?.on_demand === true && canPublishChanges(deps);
    this.#job = { jobId: job_id, project };
    this.#owner = project === undefined ? [] : [project];
    this.#deps = deps;
    this.#build = build;
    this.#restrictions = restrictions;
    this.#hooks = hooks;
    const idle = { command: [], args: [], resources: buildResources(build) };
    this.#guest = toGuestSpec({ containers: [idle], architecture }, deps.isolateGuests);
  }

  async run(job: JobRecord) {
    const { isolateGuests } = this.#deps;
    if (isolateGuests) this.#hooks.say("guests of this node reach no network, nor do the steps");
    for (const index of neededStages(this.#build)) {
      this.#stages.set(index, await this.#stage(index));
    }
    const last = this.#stages.get(this.#build.stages.length - 1);
    if (last === undefined) throw new AppError("internal", "the build has no stage");
    try {
      // Results that are replaced must not be found by the stages that are made from them.
      for (const stage of this.#stages.values()) if (stage.isForced) await stage.make();
      const { parent, isChanged } = this.#findOrigin(this.#build.stages.length - 1);
      const made = isChanged ? await last.make() : undefined;
      const config = builtConfig(last.parent.image, last.context, this.#build);
      return await this.#publish(job, config, parent, made);
    } finally {
      for (const stage of this.#stages.values()) await stage.release();
      await this.#trimCache();
    }
  }

  /** A measurement removes the results that do not fit into the quota, now that none is pinned. */
  async #trimCache(): Promise<void> {
    const { quotas } = this.#deps;
    const { project } = this.#job;
    if (project === undefined || typeof quotas.limits(project).max_disk_bytes !== "number") return;
    await quotas.measureDisk(project).catch(() => undefined);
  }

  async #stage(index: number): Promise<Stage> {
    const { stages, force = false } = this.#build;
    const { steps = [], stage = "", at = "" } = stages[index] ?? {};
    const { network, stepRules, options, key } = this.#restrictions;
    const deps: StageDeps = {
      ...this.#deps,
      // The boot of a parent runs no program of its image, so all builds share its result.
      guest: {
        ...this.#guest,
        ...(network && toGuestNetwork(network, this.#deps.isolateGuests)),
        ...(stepRules && { redirectedPorts: stepRules.ports }),
        ...(options && { options }),
      },
      stepRules,
      restrictionsKey: key,
      owner: this.#job,
      usesBase: this.#isOnDemand,
      force,
      signal: this.#hooks.signal,
      say: (message) => this.#hooks.say(message),
      announce: (message, step) => this.#hooks.announce(message, { stage: index, ...step }),
      flush: () => this.#hooks.flush(),
    };
    const from = findStage(stages, stage, index);
    const parent = from === undefined ? await this.#rootParent(index, at) : this.#stageParent(from);
    const name = stages.length > 1 ? `stage ${index}, ` : "";
    const location = (step: number) => steps[step]?.at ?? `${name}step ${step + 1}`;
    const getStage = (wanted: string) => this.#existing(findStage(stages, wanted, index));
    return new Stage(deps, { steps, parent, getStage, location });
  }

  #existing(index = -1): Stage {
    const stage = this.#stages.get(index);
    if (stage === undefined) throw new AppError("internal", "a stage of the build is missing");
    return stage;
  }

  #stageParent(index: number): StageParent {
    const stage = this.#existing(index);
    const boot = async () => {
      const made = await stage.make();
      this.#deps.cache.pin(made);
      return made;
    };
    const image = builtConfig(stage.parent.image, stage.context, {});
    return {
      requestPath: stage.keys.requestPath,
      resolvePath: () => stage.resolvePath(),
      image,
      boot,
    };
  }

  /** Finds the root filesystem that a stage begins with, and whether steps change its files. */
  #findOrigin(index: number): { parent: Parent; isChanged: boolean } {
    const { stages } = this.#build;
    const { changesFiles } = this.#existing(index);
    const parent = this.#parents.get(index);
    if (parent !== undefined) return { parent, isChanged: changesFiles };
    const earlier = this.#findOrigin(findStage(stages, stages[index]?.stage ?? "", index) ?? -1);
    return { parent: earlier.parent, isChanged: earlier.isChanged || changesFiles };
  }

  async #rootParent(index: number, at: string): Promise<StageParent> {
    const { driver, cache } = this.#deps;
    const { signal, say } = this.#hooks;
    const parent = await this.#find(index).catch((error: unknown) => {
      if (at === "" || !(error instanceof AppError)) throw error;
      throw new AppError(error.code, `${at}: ${error.message}`, { cause: error, meta: error.meta });
    });
    this.#parents.set(index, parent);
    const { file, image } = parent;
    const { cpuMillis, memoryMib, isolated } = this.#guest;
    const machineConfig = [
      cpuMillis,
      memoryMib,
      isolated,
      ...Object.values(architectureField(this.#guest)),
    ];
    // Snapshots only fit the versions that made them, and those are known after the trial boot.
    await driver.probe({ signal });
    const { extra, guest_support: _host, ...guestVersions } = await driver.versions();
    const usesBase = this.#isOnDemand;
    const { ulimits } = this.#restrictions.options ?? {};
    const key = sha256([
      file.digest,
      machineConfig,
      guestVersions,
      toMachineKey(extra),
      ...this.#owner,
      // Other builds expect the mounts of earlier steps.
      ...(usesBase ? [{ usesBase }] : []),
      // Limits stay in saved memory, so not even the result of a copy suits a build without them.
      ...(ulimits === undefined ? [] : [{ ulimits }]),
    ]);
    const reserve: WithSpace = (bytes, work) => withSpace(this.#deps.space, bytes, work);
    const boot = async (): Promise<StepResult> => {
      const { id, dir } = cache.allocate();
      const input = { templateId: id, rootfsPath: file.path, guest: this.#guest, dir, usesBase };
      const options = { signal, onStep: say };
      const snapshot = await (driver.capabilities.baseSnapshot
        ? driver.makeSnapshot(input, { ...options, withSpace: reserve })
        : reserve(snapshotBytes(this.#guest), () => driver.makeSnapshot(input, options)));
      const { project } = this.#job;
      return cache.keep({ id, key, path: [key], snapshot, project, parent: file.digest });
    };
    return { requestPath: [key], resolvePath: async () => [key], image, boot };
  }

  /** @throws AppError template_not_found, artifact_not_ready, and errors of images */
  async #find(index: number): Promise<Parent> {
    const { records } = this.#deps;
    const { image, template: id } = this.#build.stages[index] ?? {};
    if (id === undefined) return this.#fromImage(image ?? SCRATCH);
    const named = records.get("template", id);
    if (named === undefined) throw new AppError("template_not_found", `template ${id} is gone`);
    const template = requireVariant(named, getArchitecture(this.#guest), (image) =>
      records.get("template", image),
    );
    const artifact = records.get("artifact", template.artifact_id ?? "");
    if (artifact?.status !== "READY") {
      throw new AppError("artifact_not_ready", `template ${id} has no root filesystem`);
    }
    const { command, args, env, workingDir, user = "", start } = toGuestSpec(template.request);
    // The template of an image idles, and leaves the command to its artifact.
    const own = {
      ...(!isImage(template) && { entrypoint: command, cmd: args }),
      env,
      working_dir: workingDir,
      user,
    };
    const { start: _before, ...config } = requireImageConfig(artifact);
    const started = start === undefined ? {} : { start };
    const file = await this.#deliver(artifact);
    return { artifact, file, image: { ...config, ...own, ...started } };
  }

  /** Makes the root filesystem anew once the only node that had it is known to be lost. */
  async #fromImage(reference: string): Promise<Parent> {
    const { image, isAvailable: isHeldElsewhere } = this.#hooks;
    const fetch: Fetch = (artifact, signal) =>
      fetchHeld({ ...this.#deps, isHeldElsewhere }, artifact, signal);
    for (let attempt = 1; ; attempt++) {
      const artifact = await image(reference);
      try {
        const file = await this.#deliver(artifact, fetch);
        return { artifact, file, image: requireImageConfig(artifact) };
      } catch (error) {
        const isLost = isAppError(error, "peer_unreachable") || isAppError(error, "fetch_failed");
        if (!isLost || attempt === FETCH_ATTEMPTS) throw error;
      }
    }
  }

  async #deliver(
    artifact: ArtifactRecord,
    fetch: Fetch = (artifact, signal) => this.#deps.swarm.fetch(artifact, { signal }),
  ): Promise<StoredArtifact> {
    const { store, records } = this.#deps;
    const { signal, enter } = this.#hooks;
    const { artifact_id: id } = artifact;
    const known = [...new Set([...this.#parents.values()].map(({ file }) => file.artifactId))];
    // Nothing removes what an active job names.
    await enter("PULLING", { artifact_ids: [...known, id] });
    await this.#deps.imageSupply?.ensure(id, { signal, onWait: this.#hooks.say });
    const held = store.find(id);
    if (held?.digest === artifact.digest) return held;
    await fetch(records.get("artifact", id) ?? artifact, signal);
    const fetched = store.find(id);
    if (fetched !== undefined) return fetched;
    throw new AppError("artifact_source_missing", `artifact ${id} is not on this node's disk`);
  }

  async #publish(
    job: JobRecord,
    config: ImageConfig,
    parent: Parent,
    made: StepResult | undefined,
  ) {
    const { records, clock } = this.#deps;
    const { enter, isAvailable, say } = this.#hooks;
    const { request } = job;
    const size = request?.writable_layer_size ?? "";
    const bytes = made?.id ?? parent.file.digest;
    const fingerprint = sha256([bytes, config, size, ...this.#owner]);
    const id = toArtifactId(fingerprint);
    await enter("BUILDING_EXT4", { artifact_id: id, template_spec_fingerprint: fingerprint });
    const publish = async () => {
      const known = await records.update("artifact", id, (current) => {
        if (current?.status !== "READY") return undefined;
        const { unreferenced_at: _since, ...used } = current;
        return { ...used, gc_deadline: Math.floor((clock.now() + LIMITS.artifactTtlMs) / 1_000) };
      });
      if (known?.status === "READY" && isAvailable(known)) {
        say(`artifact ${id} exists already and is reused`);
        return { artifact: known, fresh: false };
      }
      const about = {
        artifact_id: id,
        template_spec_fingerprint: fingerprint,
        build_key: `${FROM_STEPS}${bytes}`,
        source_image_ref: request?.source_image_ref ?? "",
        writable_layer_size: size,
        image_config: config as NonNullable<ArtifactRecord["image_config"]>,
      };
      if (made === undefined) return { artifact: await this.#share(parent, about), fresh: true };
      say("writing the root filesystem");
      // The driver works in the snapshot's folder.
      const artifact = await flattening.run(made.id, () =>
        canPublishChanges(this.#deps)
          ? this.#pack(made, parent, about)
          : this.#flatten(made, about),
      );
      say(`artifact ${id} published: ${artifact.data_bytes} bytes, ${artifact.digest}`);
      return { artifact, fresh: true };
    };
    // Builds with equal results would write one scratch file. The later one reuses the artifact.
    return publishing.run(id, publish, { signal: this.#hooks.signal });
  }

  /** Publishes the parent's bytes with another configuration. */
  async #share({ artifact, file: { digest } }: Parent, about: About): Promise<ArtifactRecord> {
    const { store } = this.#deps;
    const manifest = await store.manifest(digest);
    const packages = await this.#packages({
      digest,
      rootfs: locateRootfs(store, digest, compactManifest(manifest)),
    });
    const parts = canPublishChanges(this.#deps)
      ? { parts: [...toPartedImage(artifact).parts] }
      : {};
    return publishStored(
      this.#deps,
      { digest, manifest, packages },
      { ...about, ...parts },
      ORIGIN,
    );
  }

  async #pack({ snapshot }: StepResult, parent: Parent, about: About): Promise<ArtifactRecord> {
    const { artifact } = await publishChanges(this.#deps, {
      snapshot,
      keep: true,
      parent: parent.artifact,
      about,
      origin: ORIGIN,
      listPackages: (derived) => this.#packages(derived),
      signal: this.#hooks.signal,
    });
    return artifact;
  }

  async #flatten({ snapshot }: StepResult, about: About): Promise<ArtifactRecord> {
    const { driver, space } = this.#deps;
    const { signal } = this.#hooks;
    const to = await scratchFor(this.#deps, about.artifact_id);
    const reservation = await space.reserve(snapshot.bytes, "build");
    const { rootfs } = await driver
      .flattenSnapshot({ snapshot, to, keep: true }, { signal })
      .finally(() => reservation.release());
    const packages = await this.#packages({ digest: rootfs.digest, rootfs: { path: to } });
    return publishFile(this.#deps, { path: to, ...rootfs, packages }, about, ORIGIN);
  }

  #packages(derived: Parameters<typeof listDerivedPackages>[1]) {
    return listDerivedPackages(this.#deps, derived, this.#hooks);
  }
}

const flattening = new KeyedLock();
const publishing = new KeyedLock();

function requireImageConfig({ artifact_id: id, image_config }: ArtifactRecord): ImageConfig {
  if (image_config !== undefined) return image_config;
  throw new AppError("internal", `the image configuration of ${id} is missing`);
}

/** @throws AppError as `EgressPolicies.plan` */
async function openRestrictions(deps: StepBuildDeps, build: StoredBuild, { project }: JobRecord) {
  const { network, rules: encrypted, options } = build.restrictions ?? {};
  if ((network ?? encrypted ?? options) === undefined) return { build, restrictions: {} };
  const text = encrypted && (await deps.secretKeys.decrypt(encrypted, toStepRulesPurpose(project)));
  const rules = text === undefined ? undefined : (JSON.parse(text) as HttpRule[]);
  if (network !== undefined) assertCapability(deps.driver, "networkRules");
  const stepRules = rules && (await deps.egress.plan(undefined, { rules }, { project }));
  const key = sha256([network, rules, ...(options === undefined ? [] : [options])]);
  return { build, restrictions: { network, stepRules, options, key } };
}

export const createStepBuilds = (deps: StepBuildDeps): StepBuilds => ({
  async make(job, hooks) {
    const build = parseStoredBuild(job);
    if (build === undefined) throw new AppError("internal", `job ${job.job_id} has no steps`);
    assertCapability(deps.driver, requiredCapability(build));
    return new StepBuild(deps, await openRestrictions(deps, build, job), hooks, job).run(job);
  },
});
