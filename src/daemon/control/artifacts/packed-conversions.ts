/** Converts on-demand images straight into the chunk store. */
import type {
  ArtifactRecord,
  PackedArtifacts,
  PackedRootfsBuilder,
  ResolvedImage,
} from "../../../domain/index.ts";
import type { Reservation } from "../disk/space.ts";
import { trackWrites, type Conversion, type Parts } from "./conversion.ts";

export interface PackedConversionDeps {
  readonly packed: PackedArtifacts;
  readonly builder: PackedRootfsBuilder;
  readonly reserveSpace: (image: Pick<ResolvedImage, "layers">) => Promise<Reservation>;
}

/** As long as the keys of layers. */
const KEY_CHARACTERS = 32;

export class PackedConversions {
  readonly #deps: PackedConversionDeps;

  constructor(deps: PackedConversionDeps) {
    this.#deps = deps;
  }

  /**
   * Returns a part for each layer that has a key, and one for the rest of the image. Their bytes
   * are not known yet. Undefined on a node that needs whole files.
   */
  planParts(image: ResolvedImage, spec: { buildKey: string; project?: string }): Parts | undefined {
    const { packed, builder } = this.#deps;
    if (!packed.isEnabled) return undefined;
    const keys = [...builder.listKeys(image, spec.project), spec.buildKey.slice(0, KEY_CHARACTERS)];
    return keys.map((key) => ({ key, bytes: 0 }));
  }

  /** Builds and publishes the artifact. @throws AppError as `RootfsBuilder.build` */
  async convert(conversion: Conversion): Promise<ArtifactRecord> {
    const { packed, builder, reserveSpace } = this.#deps;
    const { image, claimed, describe } = conversion;
    const planned = claimed.parts ?? [];
    const keys = planned.slice(0, -1).map(({ key }) => key);
    const reservation = await reserveSpace(image);
    const session = packed.begin();
    let added = Promise.resolve();
    try {
      const result = await builder.build(
        image,
        { ticket: session.ticket, keys, states: [] },
        {
          ...conversion,
          onEntries(entries) {
            added = added.then(() => session.add(entries));
            added.catch(() => undefined);
          },
          onState: () => undefined,
          onProgress: trackWrites(reservation, conversion),
        },
      );
      const parts = planned.map(({ key }, at) => ({ key, bytes: result.partBytes[at] ?? 0 }));
      const { artifact, packages } = await describe(result, parts);
      await added;
      await packed.publish(result.manifest, { artifact }, packages);
      return artifact;
    } finally {
      await added.catch(() => undefined);
      session.close();
      reservation.release();
    }
  }
}
