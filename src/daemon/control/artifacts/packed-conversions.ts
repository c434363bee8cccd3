/**
 * Converts on-demand images straight into the chunk store. A conversion continues from the states
 * of its lowest layers, and saves a state after each layer that it reads.
 */
import {
  PART_KEY_CHARACTERS,
  errorText,
  isAppError,
  type ArtifactRecord,
  type LayerState,
  type LayerStateStore,
  type PackSession,
  type PackedArtifacts,
  type PackedRootfsBuilder,
  type ResolvedImage,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Reservation } from "../disk/space.ts";
import { trackWrites, type Conversion } from "./conversion.ts";
import { gatherStates, type GatherDeps } from "./layers/gather-states.ts";
import type { RunningConversion } from "./layers/running-conversions.ts";

export interface PackedConversionDeps extends GatherDeps, NodeDeps<"log"> {
  readonly packed: PackedArtifacts;
  readonly states: LayerStateStore;
  readonly builder: PackedRootfsBuilder;
  /** @param knownBytes what an earlier conversion of these layers has written */
  readonly reserveSpace: (
    image: Pick<ResolvedImage, "layers">,
    knownBytes?: number,
  ) => Promise<Reservation>;
}

interface Attempt {
  readonly running: RunningConversion;
  readonly session: PackSession;
  readonly states: readonly LayerState[];
}

export class PackedConversions {
  readonly #deps: PackedConversionDeps;

  constructor(deps: PackedConversionDeps) {
    this.#deps = deps;
  }

  /** False on a node whose driver needs whole files. */
  get isEnabled(): boolean {
    return this.#deps.packed.isEnabled;
  }

  /** Builds and publishes the artifact. @throws AppError as `RootfsBuilder.build` */
  async convert(conversion: Conversion): Promise<ArtifactRecord> {
    const deps = this.#deps;
    const { image, claimed, project, signal, waiter, onLog } = conversion;
    const keys = deps.builder.listKeys(image, project);
    const use = deps.states.use(keys);
    const running = deps.running.begin(claimed.artifact_id, keys);
    const session = deps.packed.begin();
    let artifact: ArtifactRecord | undefined;
    try {
      let states = await gatherStates(deps, {
        conversion: running,
        session,
        signal,
        waiter,
        onLog,
      });
      while (artifact === undefined) {
        const layers = `${states.length} of ${image.layers.length} layers`;
        if (states.length > 0) onLog(`${layers} are converted already, and are not read`);
        try {
          artifact = await this.#attempt(conversion, { running, session, states });
        } catch (error) {
          if (states.length === 0 || !isAppError(error, "artifact_corrupt")) throw error;
          // Reading the layers again also replaces their damaged chunks.
          const layer = Math.min(Number(error.meta["layer"] ?? 0), states.length - 1);
          onLog(`converting again from layer ${layer + 1}: ${error.message}`);
          await deps.states.remove(keys[layer] ?? "");
          states = states.slice(0, layer);
        }
      }
      return artifact;
    } finally {
      running.end();
      use.end(artifact !== undefined);
      session.close();
    }
  }

  async #attempt(conversion: Conversion, { running, session, states }: Attempt) {
    const { packed, builder, reserveSpace } = this.#deps;
    const { image, claimed, describe } = conversion;
    const { keys } = running;
    running.done = states.length;
    const reservation = await reserveSpace(
      { layers: image.layers.slice(states.length) },
      claimed.parts?.slice(states.length).reduce((sum, { bytes }) => sum + bytes, 0),
    );
    const onProgress = trackWrites(reservation, conversion);
    const failed = new AbortController();
    // Packs are flushed while the build goes on, and each state is saved after its chunks.
    let stored = Promise.resolve();
    const store = (work: () => Promise<void>) => {
      stored = stored.then(work);
      stored.catch((error: unknown) => failed.abort(error));
    };
    try {
      const result = await builder.build(
        image,
        { ticket: session.ticket, keys, states },
        {
          ...conversion,
          signal: AbortSignal.any([conversion.signal, failed.signal]),
          onEntries: (entries) => store(() => session.add(entries)),
          onState: (layer, state) => store(() => this.#save(running, layer, state)),
          onProgress(progress) {
            running.noteProgress();
            onProgress(progress);
          },
        },
      );
      const parts = [...keys, claimed.build_key.slice(0, PART_KEY_CHARACTERS)].map((key, at) => ({
        key,
        bytes: result.partBytes[at] ?? 0,
      }));
      const { artifact, packages } = await describe(result, parts);
      await stored;
      await packed.publish(result.manifest, { artifact }, packages);
      return artifact;
    } finally {
      await stored.catch(() => undefined);
      reservation.release();
    }
  }

  /** The image does not need its states, so a failure is only logged. */
  async #save(running: RunningConversion, layer: number, state: LayerState): Promise<void> {
    const { states, log } = this.#deps;
    const key = running.keys[layer] ?? "";
    await states.save(key, state).catch((error: unknown) => {
      log.warn("the state of a layer could not be saved", { key, reason: errorText(error) });
    });
    running.done = layer + 1;
  }
}
