/**
 * Makes an image usable before it is read: pulls a dropped image again, and repairs a damaged image.
 * Neither needs a quorum, because the bytes are those that the records already describe.
 */
import {
  TAGS_BY_TEMPLATE,
  AppError,
  IMAGE_IS_LOST,
  KeyedLock,
  errorText,
  isAppError,
  type ArtifactRecord,
  type ImageState,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { isConverted, type ImageOrigins } from "./image-origins.ts";
import type { OnDemandIndex } from "./on-demand-index.ts";
import { Repairs, type RepairDeps } from "./repairs.ts";
import { SharedRuns } from "./shared-runs.ts";

/** The caller of `ensure` has opened the image by then, or has named the image in a job. */
const ENSURED_MS = 10_000;

export interface ImageSupplyDeps
  extends
    NodeDeps<"nodeId" | "clock" | "log" | "catalog" | "records" | "facts" | "store" | "isUp">,
    Pick<RepairDeps, "swarm" | "isHeldElsewhere" | "imageDamage"> {
  readonly origins: Pick<ImageOrigins, "pull">;
  readonly onDemand: Pick<OnDemandIndex, "templates">;
  /** Reports whether this node's cache has all chunks of an image. */
  readonly isCached: (digest: string) => Promise<boolean>;
}

interface EnsureOptions {
  readonly signal?: AbortSignal | undefined;
  /** Gets the reason, if the call has to wait. */
  readonly onWait?: (reason: string) => void;
}

export class ImageSupply {
  readonly repairs: Repairs;
  readonly #deps: ImageSupplyDeps;
  readonly #pulls = new SharedRuns();
  /** By digest: held while the image is being dropped. */
  readonly #drops = new KeyedLock();
  /** By digest: the number of starts and readers that no record shows yet. */
  readonly #users = new Map<string, number>();

  constructor(deps: ImageSupplyDeps) {
    this.#deps = deps;
    this.repairs = new Repairs({ ...deps, pull: (...input) => this.#pull(...input) });
  }

  async stop(): Promise<void> {
    await Promise.all([this.repairs.stop(), this.#pulls.stop()]);
  }

  isInUse = (digest: string): boolean =>
    this.#users.has(digest) || this.#pulls.has(digest) || this.repairs.isRepairing(digest);

  /** New users of the image wait until the work has ended. */
  whileDropping<T>(digest: string, work: () => Promise<T>): Promise<T> {
    return this.#drops.run(digest, work);
  }

  /** Undefined for an image that a start on this node need not wait for. */
  findState(template: TemplateRecord): ImageState | undefined {
    const artifact = this.#findArtifact(template.artifact_id);
    if (artifact === undefined) return undefined;
    if (this.#isDamagedHere(artifact)) return "damaged";
    if (this.#pulls.has(artifact.digest)) return "pulling";
    const isDropped = template.image_dropped === true && !this.#hasHolder(artifact);
    return isDropped ? "dropped" : undefined;
  }

  /**
   * Returns at once if the image is intact here, or if it is on other nodes.
   * @throws AppError that names the image; the signal's reason
   */
  async ensure(artifactId: string, options: EnsureOptions = {}): Promise<void> {
    const artifact = this.#findArtifact(artifactId);
    if (artifact === undefined) return;
    const release = this.#hold(artifact.digest);
    await this.#ensure(artifact, undefined, options).finally(() =>
      this.#deps.clock.after(ENSURED_MS, release),
    );
  }

  /** Like `ensure`, for a sandbox that exists, and so keeps its image from being dropped. */
  async ensureIntact(templateId: string, signal?: AbortSignal): Promise<void> {
    const template = this.#deps.records.get("template", templateId);
    const artifact = this.#findArtifact(template?.artifact_id);
    if (artifact !== undefined && this.#isDamagedHere(artifact))
      await this.#ensure(artifact, template, { signal });
  }

  /**
   * Runs the start of a new sandbox once its image is usable. If the guest then meets damage, the
   * start is repeated after the repair, or fails as soon as the repair has failed.
   */
  async startWith<T>(
    templateId: string,
    signal: AbortSignal | undefined,
    start: (signal: AbortSignal | undefined) => Promise<T>,
  ): Promise<T> {
    const template = this.#deps.records.get("template", templateId);
    const artifact = this.#findArtifact(template?.artifact_id);
    if (artifact === undefined) return start(signal);
    const release = this.#hold(artifact.digest);
    const stopped = new AbortController();
    const onAbort = () => stopped.abort(signal?.reason);
    signal?.addEventListener("abort", onAbort);
    let unwatch: (() => void) | undefined;
    try {
      await this.#ensure(artifact, template, { signal });
      signal?.throwIfAborted();
      let hasMetDamage = false;
      unwatch = this.repairs.watch((digest, event) => {
        if (digest !== artifact.digest) return;
        hasMetDamage = true;
        if (event === "failed" && !this.#deps.isHeldElsewhere(artifact))
          stopped.abort(this.#toDamageError(artifact, template));
      });
      return await start(stopped.signal).catch(async (error: unknown) => {
        if (signal?.aborted === true) throw error;
        stopped.signal.throwIfAborted();
        if (!hasMetDamage && !this.#isDamagedHere(artifact)) throw error;
        await this.#ensure(artifact, template, { signal });
        return start(stopped.signal);
      });
    } finally {
      signal?.removeEventListener("abort", onAbort);
      unwatch?.();
      release();
    }
  }

  #findArtifact(artifactId = ""): ArtifactRecord | undefined {
    const { records, store } = this.#deps;
    const artifact = store.packed && records.get("artifact", artifactId);
    return artifact?.status === "READY" ? artifact : undefined;
  }

  #hold(digest: string): () => void {
    const count = (change: number) => {
      const users = (this.#users.get(digest) ?? 0) + change;
      if (users === 0) this.#users.delete(digest);
      else this.#users.set(digest, users);
    };
    count(1);
    return () => count(-1);
  }

  #isDamagedHere = ({ digest }: ArtifactRecord): boolean =>
    this.#deps.imageDamage.isDamaged(digest) &&
    this.#deps.store.findDigest(digest)?.isPacked === true;

  #listHolders({ artifact_id: id }: ArtifactRecord): string[] {
    const holdings = [...this.#deps.catalog.list("holding", { id })];
    return holdings.flatMap(({ owner, value }) => (value?.complete === true ? owner : []));
  }

  #hasHolder(artifact: ArtifactRecord): boolean {
    const { nodeId, isUp } = this.#deps;
    return this.#listHolders(artifact).some((holder) => holder === nodeId || isUp(holder));
  }

  async #ensure(
    artifact: ArtifactRecord,
    template: TemplateRecord | undefined,
    { signal, onWait }: EnsureOptions,
  ): Promise<void> {
    const { isHeldElsewhere } = this.#deps;
    const { digest } = artifact;
    if (this.#drops.isBusy(digest)) await this.#drops.released(digest);
    if (this.#isDamagedHere(artifact)) {
      onWait?.(`${this.#name(artifact, template)} is damaged, and is being repaired`);
      await this.repairs.repair(digest, signal).catch((error: unknown) => {
        if (signal?.aborted === true || isAppError(error, "daemon_draining")) throw error;
        // Guests still get the lost chunks from the other holder.
        if (!isHeldElsewhere(artifact)) throw this.#toDamageError(artifact, template, error);
      });
    }
    if (this.#hasHolder(artifact)) return;
    const absence = await this.#explainAbsence(artifact);
    if (absence === undefined) return;
    const what = `${this.#name(artifact, template)} ${absence}`;
    const meta = { artifact_id: artifact.artifact_id };
    if (!isConverted(artifact)) throw new AppError("fetch_failed", what, { meta });
    onWait?.(`${what}, and is being pulled again`);
    await this.#getBack(artifact, signal).catch((error: unknown) => {
      if (signal?.aborted === true || !isAppError(error)) throw error;
      // Clients would take a registry's 401 or 404 for the response to their own request.
      const code = error.row.retryable ? error.code : "fetch_failed";
      const text = `${what}, and cannot be pulled again: ${errorText(error)}`;
      throw new AppError(code, text, { meta: { ...error.meta, ...meta } });
    });
  }

  /** Undefined if a start may work all the same, or if a holder may return. */
  async #explainAbsence(artifact: ArtifactRecord): Promise<string | undefined> {
    const { records, store, onDemand, isCached } = this.#deps;
    const { artifact_id: id, digest } = artifact;
    if (store.find(id)?.digest === digest) return undefined;
    const templates = onDemand
      .templates(id)
      .flatMap((template) => records.get("template", template) ?? []);
    if (templates.some(({ image_dropped }) => image_dropped))
      return "was dropped to free disk space";
    const isLost =
      templates.some(({ last_error }) => last_error === IMAGE_IS_LOST) &&
      this.#listHolders(artifact).length === 0;
    return isLost && !(await isCached(digest)) ? "has no intact copy on any node" : undefined;
  }

  async #getBack(artifact: ArtifactRecord, signal: AbortSignal | undefined): Promise<void> {
    const { store, swarm, facts, isHeldElsewhere } = this.#deps;
    const { artifact_id, digest, ext4_size_bytes: size_bytes } = artifact;
    if (store.findDigest(digest) === undefined) {
      const pull = () => this.#pull(artifact, signal);
      const fromBucket = (own: AbortSignal) => swarm.fetch(artifact, { signal: own });
      await (isHeldElsewhere(artifact)
        ? this.#pulls.join(digest, fromBucket, signal).catch(pull)
        : pull());
    }
    // The bytes may have come for another artifact.
    if (store.find(artifact_id)?.digest === digest) return;
    await store.addSidecar(digest, { artifact });
    await facts.put("holding", artifact_id, { artifact_id, digest, size_bytes, complete: true });
  }

  #pull(artifact: ArtifactRecord, signal: AbortSignal | undefined): Promise<void> {
    const { artifact_id, digest, source_image_ref: image } = artifact;
    const pull = async (own: AbortSignal) => {
      this.#deps.log.info("an image is being pulled again", { artifact_id, image });
      await this.#deps.origins.pull(artifact, own);
    };
    return this.#pulls.join(digest, pull, signal);
  }

  /** Such as `the image debian:13 (tpl-1)`. */
  #name(artifact: ArtifactRecord, template: TemplateRecord | undefined): string {
    const { records, onDemand } = this.#deps;
    const { artifact_id, source_image_ref } = artifact;
    const id = template?.template_id ?? onDemand.templates(artifact_id)[0] ?? artifact_id;
    const tag = records
      .index(TAGS_BY_TEMPLATE)
      .list(id)
      .find((tag) => tag.template_id === id && tag.image);
    return `the image ${tag?.image ?? (template?.display_name || source_image_ref)} (${id})`;
  }

  #toDamageError(artifact: ArtifactRecord, template: TemplateRecord | undefined, cause?: unknown) {
    const { artifact_id, digest } = artifact;
    const why = this.#deps.imageDamage.findFailure(digest) ?? errorText(cause);
    const text = `${this.#name(artifact, template)} cannot be used on ${this.#deps.nodeId}: ${why}`;
    const hint = isConverted(artifact)
      ? "pull or load the image again"
      : "pull its base again, restore the image from a backup, or remove it and make it anew";
    return new AppError("fetch_failed", text, { meta: { artifact_id, hint } });
  }
}
