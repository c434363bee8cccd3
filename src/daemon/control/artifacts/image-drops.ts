/**
 * Drops this node's copies of unused pulled images. The templates are marked first, so that the
 * cluster neither misses the copies nor replaces them. After a crash between two steps the image
 * is still usable, and is dropped again.
 */
import {
  AppError,
  errorText,
  isAppError,
  isInService,
  type KeyedLock,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Pins } from "../disk/pins.ts";
import type { ArtifactHolds } from "./holds.ts";
import type { ImageOrigins } from "./image-origins.ts";
import type { ImageSupply } from "./image-supply.ts";
import { listPulledImages, type PulledImage, type PulledImageDeps } from "./pulled-images.ts";
import { toRegistry } from "./repairs.ts";

/** Writes wait for their space during the check. */
const CHECK_MS = 15_000;
/** An image that could not be dropped, or a registry that is down, is skipped for this long. */
const SKIPPED_MS = 60_000;

export interface ImageDropDeps
  extends PulledImageDeps, NodeDeps<"nodeId" | "clock" | "log" | "isInTouch" | "catchUp"> {
  readonly imageSupply: Pick<ImageSupply, "isInUse" | "whileDropping">;
  readonly origins: Pick<ImageOrigins, "check">;
  readonly artifactHolds: Pick<ArtifactHolds, "findWork">;
  readonly pins: Pick<Pins, "refresh" | "whyBytes">;
  /** Serializes creating and removing an artifact's bytes, by artifact id. */
  readonly files: KeyedLock;
  readonly replicas: {
    isWorking(templateId: string): boolean;
    dropUnwanted(templateId: string): Promise<void>;
  };
}

export class ImageDrops {
  readonly #deps: ImageDropDeps;
  /** By digest or registry. */
  readonly #skippedUntil = new Map<string, number>();

  constructor(deps: ImageDropDeps) {
    this.#deps = deps;
  }

  /** Lists the images that can be dropped now or after their use, least recently used first. */
  list(): PulledImage[] {
    const { clock } = this.#deps;
    for (const [key, until] of this.#skippedUntil)
      if (until <= clock.monotonic()) this.#skippedUntil.delete(key);
    return listPulledImages(this.#deps).filter((image) => !this.#isSkipped(image));
  }

  /** Never rejects. @returns whether the copy is gone; a collection then frees its chunks */
  async drop(image: PulledImage): Promise<boolean> {
    const { imageSupply, clock, log, isInTouch } = this.#deps;
    const { digest, artifacts } = image;
    if (!this.#isIdle(image) || this.#isSkipped(image) || !isInTouch()) return false;
    const fields = { digest, image: artifacts[0]?.source_image_ref };
    try {
      await this.#checkSource(image);
      const isGone = await imageSupply.whileDropping(digest, () => this.#remove(digest));
      if (isGone) log.info("an unused image was dropped because disk space is low", fields);
      return isGone;
    } catch (error) {
      const keys = isAppError(error, "registry_unavailable") ? artifacts.map(toRegistry) : [digest];
      for (const key of keys) this.#skippedUntil.set(key, clock.monotonic() + SKIPPED_MS);
      log.info("an unused image cannot be dropped", { ...fields, reason: errorText(error) });
      return false;
    }
  }

  #isSkipped = ({ digest, artifacts }: PulledImage): boolean =>
    [digest, ...artifacts.map(toRegistry)].some((key) => this.#skippedUntil.has(key));

  /** Work on the image may be waiting for the very space that this drop is to free. */
  #isIdle({ digest, artifacts, templates, isInUse }: PulledImage): boolean {
    const { imageSupply, artifactHolds, files, replicas } = this.#deps;
    return (
      !isInUse &&
      !imageSupply.isInUse(digest) &&
      !artifacts.some(
        ({ artifact_id }) => files.isBusy(artifact_id) || artifactHolds.findWork(artifact_id),
      ) &&
      !templates.some(({ template_id }) => replicas.isWorking(template_id))
    );
  }

  #findIdle = (digest: string): PulledImage | undefined =>
    listPulledImages(this.#deps, digest).find((image) => this.#isIdle(image));

  async #checkSource({ artifacts, templates }: PulledImage): Promise<void> {
    const { origins, clock } = this.#deps;
    const until = clock.monotonic() + CHECK_MS;
    for (const artifact of artifacts) {
      if (templates.some(({ artifact_id }) => artifact_id === artifact.artifact_id))
        await origins.check(artifact, { ms: Math.max(0, until - clock.monotonic()) });
    }
  }

  async #remove(digest: string): Promise<boolean> {
    const { store, facts, files, pins, replicas, catchUp } = this.#deps;
    const { templates = [] } = this.#findIdle(digest) ?? {};
    if (templates.length === 0) return false;
    try {
      for (const template of templates) if (!(await this.#mark(template))) return false;
      for (const { template_id } of templates) await replicas.dropUnwanted(template_id);
      await Promise.all([catchUp(), pins.refresh()]);
      const image = this.#findIdle(digest);
      if (image?.templates.every(({ image_dropped }) => image_dropped) !== true) return false;
      const reason = pins.whyBytes(digest);
      if (reason !== undefined) throw new AppError("template_in_use", reason);
      const removals = image.artifacts.map(({ artifact_id: id }) =>
        files.run(id, async () => {
          await store.remove(id);
          if (store.find(id) === undefined) await facts.put("holding", id, undefined);
        }),
      );
      await Promise.all(removals);
      return store.findDigest(digest) === undefined;
    } finally {
      for (const template of templates)
        if (store.find(template.artifact_id ?? "") !== undefined) await this.#unmark(template);
    }
  }

  /** A protection, a redo and a deletion change the same record, so one of the two comes first. */
  async #mark({ template_id, job_id }: TemplateRecord): Promise<boolean> {
    const { records, nodeId } = this.#deps;
    const isFree = (current: TemplateRecord | undefined): current is TemplateRecord =>
      isInService(current) && current?.protected !== true && current?.job_id === job_id;
    const marked = await records.update("template", template_id, (current) => {
      if (!isFree(current)) return undefined;
      const desired_nodes = current.desired_nodes.filter((holder) => holder !== nodeId);
      return { ...current, desired_nodes, image_dropped: true };
    });
    return isFree(marked);
  }

  /** The template's placement then chooses its holders again. */
  async #unmark({ template_id, image_dropped }: TemplateRecord): Promise<void> {
    if (image_dropped === true) return;
    await this.#deps.records.update("template", template_id, (current) => {
      if (current?.image_dropped !== true) return undefined;
      const { image_dropped: _mark, ...unmarked } = current;
      return unmarked;
    });
  }
}
