/** Sends and receives snapshots as their layers, of which the other side often has most. */
import { join } from "node:path";
import {
  candidateOrder,
  frozenArtifactId,
  type CheckpointFiles,
  type DriverSnapshot,
  type RuntimeDriver,
  type TemplateRecord,
  type TransferFile,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listReplicas } from "../records/records.ts";
import { ContentSources } from "../transfer/content-sources.ts";
import { Offer } from "../transfer/offer.ts";
import { Receiver, type ReceivedFile } from "../transfer/receiver.ts";
import { describeFrozen } from "./describe-frozen.ts";

export interface SnapshotLayerDeps extends NodeDeps<"catalog" | "records" | "nodes" | "content"> {
  readonly driver: Pick<RuntimeDriver, "layers">;
  readonly files: CheckpointFiles;
  readonly receiver: Receiver;
  readonly sources: ContentSources;
  readonly sandboxesDir: string;
  readonly findReplica: (id: string) => DriverSnapshot | undefined;
}

export class SnapshotLayers {
  readonly #deps: SnapshotLayerDeps;

  constructor(deps: SnapshotLayerDeps) {
    this.#deps = deps;
  }

  /**
   * Puts the snapshot's files into the content store, from which other members can fetch them.
   * @returns undefined if the driver knows no layers
   * @throws AppError snapshot_not_found, and as `Offer.add`
   */
  async offer(
    { template_id: id, generation }: TemplateRecord,
    made: DriverSnapshot,
    signal: AbortSignal,
  ) {
    const { driver, content } = this.#deps;
    if (driver.layers === undefined) return undefined;
    const { description, files } = await driver.layers.exportSnapshot(made);
    const offer = new Offer(this.#deps);
    const layers = await offer.add(files, signal);
    await Promise.all(
      files.map((file, at) => content.add({ ...file, digest: layers[at]?.digest ?? "" })),
    );
    const absent = [{ name: "layers", artifact_id: frozenArtifactId(id, "layers") }];
    const frozen = describeFrozen(
      made,
      { generation, templateId: made.templateId },
      description,
      absent,
    );
    return { offer, frozen: { ...frozen, layers } };
  }

  /**
   * Fetches the files from a node that has the snapshot, or from the bucket.
   * @returns the files, and the function that removes them once the driver has linked them
   * @throws AppError peer_unreachable, and as `Receiver.receive`
   */
  async fetch(snapshot: TemplateRecord, layers: readonly TransferFile[], signal: AbortSignal) {
    const { catalog, nodes, files, content, receiver, sources, sandboxesDir, findReplica } =
      this.#deps;
    const { template_id: id, frozen } = snapshot;
    const dir = join(sandboxesDir, `.incoming-${id}`);
    const release = () => files.remove(dir).finally(() => content.noteRelease());
    const holders = listReplicas(catalog, id).flatMap(({ node_id, status }) =>
      status === "READY" && node_id !== nodes.self ? node_id : [],
    );
    const options = {
      earlier: this.#findEarlier(snapshot),
      replicas: [findReplica(frozen?.template_id ?? "") ?? []].flat(),
      signal,
      onProgress: () => undefined,
    };
    let count = 0;
    try {
      await files.remove(dir);
      // Each node has an order of its own, so that the holders share the load.
      const received = await sources.withAny(
        candidateOrder(nodes.self, holders),
        signal,
        (source) => {
          const wanted = layers.map((file) => ({ ...file, path: join(dir, String(count++)) }));
          return receiver.receive(wanted, { ...options, source });
        },
      );
      await Promise.all(received.map((file) => content.add(file)));
      return { files: received, release };
    } catch (error) {
      await release().catch(() => undefined);
      throw error;
    }
  }

  /** The project's latest snapshot of that image may have the chunks of a merged layer. */
  #findEarlier({ project, artifact_id }: TemplateRecord): ReceivedFile[] {
    const { records, receiver, findReplica } = this.#deps;
    const [latest] = [...records.list("template")]
      .filter(
        (template) =>
          template.artifact_id === artifact_id &&
          template.project === project &&
          template.frozen?.layers &&
          findReplica(template.template_id),
      )
      .sort((a, b) => (a.created_at < b.created_at ? 1 : -1));
    return receiver.findStored(latest?.frozen?.layers ?? []);
  }
}
