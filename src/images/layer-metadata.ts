/**
 * Does what format 2 adds to each layer of a conversion: writes the layer's metadata, reads its
 * packages, and describes both for the layer's state.
 */
import { LayeredImage, type LayerLayout, type LayeredOptions } from "./ext4/layered-image.ts";
import { encodePages } from "./ext4/node-table.ts";
import type { PackOutput } from "./ext4/pack-output.ts";
import { decodeBlock, encodeBlock } from "./ext4/value-blocks.ts";
import type { Ext4Writer, LayerData } from "./ext4/writer.ts";
import type { LayerRun } from "./layers/layer-stream.ts";
import { PackageIndex, type IndexChanges } from "./packages/package-index.ts";
import { readPackages } from "./packages/read-packages.ts";
import { PackageFiles } from "./packages/scattered.ts";

/** Increase it when `SavedMetadata` changes, or which packages are found in a file. */
export const METADATA_VERSION = 1;

export interface SavedMetadata {
  /** A `Summary`, and the pages of nodes. */
  readonly blocks: readonly Buffer[];
  /** Of the chunks that the layout names. */
  readonly hashes: Uint8Array;
}

interface Summary {
  readonly layout: LayerLayout;
  readonly packages: IndexChanges;
  readonly nodes: { readonly count: number; readonly entries: number };
  /** The page of each further block. */
  readonly pages: readonly number[];
}

export class LayerMetadata {
  readonly #writer: Ext4Writer;
  readonly #packs: PackOutput;
  readonly #image: LayeredImage;
  readonly #packages: PackageIndex;

  constructor(writer: Ext4Writer, packs: PackOutput, options: LayeredOptions) {
    this.#writer = writer;
    this.#packs = packs;
    this.#image = new LayeredImage(packs, options);
    this.#packages = new PackageIndex(writer.nodes);
  }

  /** Call it when the writer has the layer's nodes and data. */
  async write(run: LayerRun, data: LayerData): Promise<SavedMetadata> {
    const { changes, packages } = await this.#takeChanges(run);
    const { layout, hashes } = await this.#image.addLayer(data, changes);
    const pages = encodePages(changes);
    const { count, entries } = this.#writer.nodes;
    const summary: Summary = {
      layout,
      packages,
      nodes: { count, entries },
      pages: pages.map(([page]) => page),
    };
    return { blocks: [encodeBlock(summary), ...pages.map(([, block]) => block)], hashes };
  }

  /** Replaces both the replay of a layer's log and `write`. All lower layers must be adopted too. */
  adopt(data: LayerData, { blocks, hashes }: SavedMetadata): void {
    const summary = decodeBlock(blocks[0] as Buffer) as Summary;
    const pages = summary.pages.map((page, at) => [page, blocks[at + 1] as Buffer] as const);
    this.#writer.nodes.adoptPages(pages, summary.nodes);
    this.#image.adoptLayer(data, summary.layout, hashes);
    this.#packages.adopt(summary.packages);
  }

  /** Like `Ext4Writer.finish`, and also lists the packages. */
  async finish(run: LayerRun) {
    const writer = this.#writer;
    writer.addLostAndFound();
    const { changes } = await this.#takeChanges(run);
    const scattered = this.#packages.listSources();
    const packages = await readPackages(writer, run.limits, run.overlay.notes, scattered);
    const made = await this.#image.finish(await writer.endLayer(), changes, writer.nodes);
    await this.#packs.close();
    return { ...made, packages };
  }

  async #takeChanges({ overlay }: LayerRun) {
    const changes = this.#writer.nodes.takeChanges();
    const files = new PackageFiles(this.#writer, overlay.notes);
    return { changes, packages: await this.#packages.update(changes, files) };
  }
}
