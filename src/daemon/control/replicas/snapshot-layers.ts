/** Sends and receives snapshots as their layers, of which the other side often has most. */
import { join } from "node:path";
import {
  TEMPLATES_BY_ARTIFACT,
  areAllUpgraded,
  candidateOrder,
  frozenArtifactId,
  toSentDescription,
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

export interface SnapshotLayerDeps extends NodeDeps<
  "catalog" | "records" | "members" | "nodes" | "content"
> {
  readonly driver: Pick<RuntimeDriver, "layers">;
  readonly files: CheckpointFiles;
  readonly receiver: Receiver;
  readonly sources: ContentSources;
  readonly sandboxesDir: string;
  readonly findReplica: (id: string) => DriverSnapshot | undefined;
}

interface WantedLayers {
  /** Names the temporary folder. */
  readonly id: string;
  readonly layers: readonly TransferFile[];
  /** In the order in which they are asked. */
  readonly holders: readonly string[];
  /** These two are as in `Receiver.receive`. */
  readonly earlier?: readonly ReceivedFile[];
  readonly replicas?: readonly DriverSnapshot[];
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
  async offerFiles(made: Pick<DriverSnapshot, "dir" | "templateId">, signal: AbortSignal) {
    const { driver, content } = this.#deps;
    if (driver.layers === undefined) return undefined;
    const { description, files } = await driver.layers.exportSnapshot(made);
    const offer = new Offer(this.#deps);
    const layers = await offer.add(files, signal);
    await Promise.all(
      files.map((file, at) => content.add({ ...file, digest: layers[at]?.digest ?? "" })),
    );
    return { offer, description, layers };
  }

  /** Like `offerFiles`, and describes the snapshot as its record does. */
  async offer(
    { template_id: id, generation }: Pick<TemplateRecord, "template_id" | "generation">,
    made: DriverSnapshot,
    signal: AbortSignal,
  ) {
    const { members, nodes } = this.#deps;
    const offered = await this.offerFiles(made, signal);
    if (offered === undefined) return undefined;
    const absent = [{ name: "layers", artifact_id: frozenArtifactId(id, "layers") }];
    const frozen = describeFrozen(
      made,
      { generation, templateId: made.templateId },
      toSentDescription(offered.description, areAllUpgraded(members, nodes)),
      absent,
    );
    return { offer: offered.offer, frozen: { ...frozen, layers: offered.layers } };
  }

  /**
   * Fetches the files from a node that has the snapshot, or from the bucket.
   * @param first the node to ask before the others
   * @returns as `fetchFiles`
   */
  fetch(
    snapshot: TemplateRecord,
    { layers, first }: { layers: readonly TransferFile[]; first?: string | undefined },
    signal: AbortSignal,
  ) {
    const { catalog, nodes, findReplica } = this.#deps;
    const { template_id: id, frozen } = snapshot;
    const ready = listReplicas(catalog, id).flatMap(({ node_id, status }) =>
      status === "READY" && node_id !== nodes.self ? node_id : [],
    );
    // Each node has an order of its own, so that the holders share the load.
    const holders = new Set([first ?? [], candidateOrder(nodes.self, ready)].flat());
    const earlier = this.#findEarlier(snapshot);
    const replicas = [findReplica(frozen?.template_id ?? "") ?? []].flat();
    return this.fetchFiles({ id, layers, holders: [...holders], earlier, replicas }, signal);
  }

  /**
   * @returns the files, and the function that removes them once the driver has linked them
   * @throws AppError peer_unreachable, and as `Receiver.receive`
   */
  async fetchFiles(wanted: WantedLayers, signal: AbortSignal) {
    const { files, content, receiver, sources, sandboxesDir } = this.#deps;
    const { id, layers, holders, earlier = [], replicas = [] } = wanted;
    const dir = join(sandboxesDir, `.incoming-${id}`);
    const release = () => files.remove(dir).finally(() => content.noteRelease());
    const options = { earlier, replicas, signal, onProgress: () => undefined };
    let count = 0;
    try {
      await files.remove(dir);
      const received = await sources.withAny(holders, signal, (source) => {
        const placed = layers.map((file) => ({ ...file, path: join(dir, String(count++)) }));
        return receiver.receive(placed, { ...options, source });
      });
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
    const [latest] = records
      .index(TEMPLATES_BY_ARTIFACT)
      .list(artifact_id)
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
