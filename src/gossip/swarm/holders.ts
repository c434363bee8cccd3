/**
 * Finds nodes that may have chunks of an artifact, by the catalog's facts and by what peers report.
 */
import { AppError, type ArtifactRecord, type BucketChunks } from "../../domain/index.ts";
import type { Liveness, Deps, PeerId } from "../ports/ports.ts";

/** A fetch ends when no live node was known to have any missing chunk for this long. */
const NO_HOLDER_MS = 60_000;
/** Errors list at most this many missing chunks; the count they give is always complete. */
const NAMED_CHUNKS = 100;

/** What a fetch needs to know about its artifact, or about chunks that a node has offered. */
export type FetchSubject = Pick<ArtifactRecord, "artifact_id" | "digest" | "ext4_size_bytes">;

export interface Candidate {
  readonly nodeId: string;
  readonly peerId: PeerId;
  readonly complete: boolean;
}

export interface HolderDeps extends Pick<Deps, "catalog" | "members" | "clock"> {
  readonly liveness: Pick<Liveness, "isUp" | "isLinkBroken">;
  readonly bucket?: BucketChunks;
}

/** Stands for the bucket among the ids of nodes, which have no colon. */
export const BUCKET_SOURCE = "s3:";

export class Holders {
  readonly #deps: HolderDeps;
  readonly #artifact: FetchSubject;
  readonly #random: () => number;
  readonly #banned = new Set<string>();
  /** Nodes reported by peers; the catalog may not know them yet. */
  readonly #reported = new Set<string>();
  #lastSeenAt: number;

  constructor(artifact: FetchSubject, deps: HolderDeps, random: () => number) {
    this.#artifact = artifact;
    this.#deps = deps;
    this.#random = random;
    this.#lastSeenAt = deps.clock.monotonic();
  }

  ban(nodeId: string): void {
    this.#banned.add(nodeId);
  }

  isBanned(nodeId: string): boolean {
    return this.#banned.has(nodeId);
  }

  /** A node behind a broken link delivers as little as a dead node. */
  isUp(nodeId: string): boolean {
    const { liveness } = this.#deps;
    return liveness.isUp(nodeId) && !liveness.isLinkBroken(nodeId);
  }

  /** Reports whether another node that is up says that it has the whole artifact. */
  hasLiveHolder(): boolean {
    const { self } = this.#deps.members;
    return [...this.#facts()].some(
      ([id, complete]) => complete && id !== self && this.isUp(id) && !this.isBanned(id),
    );
  }

  addReported(nodeIds: readonly string[]): void {
    for (const nodeId of nodeIds) this.#reported.add(nodeId);
  }

  /** Notes that a live node has some of the missing chunks. */
  saw(): void {
    this.#lastSeenAt = this.#deps.clock.monotonic();
  }

  /**
   * @param lacking returns the missing chunks; none means that the chunk manifest is missing
   * @param bucketProblem why the bucket, which has the artifact, did not deliver
   * @throws AppError fetch_failed when `saw` was not called for a minute
   */
  assertAny(lacking: () => readonly number[], bucketProblem?: string): void {
    const { clock, members } = this.#deps;
    if (clock.monotonic() - this.#lastSeenAt < NO_HOLDER_MS) return;
    const { artifact_id } = this.#artifact;
    const chunks = lacking();
    const away = [...this.#facts()]
      .map(([nodeId]) => nodeId)
      .filter((nodeId) => nodeId !== members.self && !this.isUp(nodeId))
      .sort();
    const what = chunks.length === 0 ? "the chunk manifest" : describeChunks(chunks);
    const hint =
      away.length === 0 ? "" : `; it may be on ${away.join(", ")}, which cannot be reached`;
    const bucket = bucketProblem === undefined ? "" : `; ${bucketProblem}`;
    throw new AppError(
      "fetch_failed",
      `no node that is up has ${what} of artifact ${artifact_id}${hint}${bucket}`,
      {
        meta: {
          artifact_id,
          missing_chunks: chunks.length,
          chunks: chunks.slice(0, NAMED_CHUNKS),
          unreachable_holders: away,
        },
      },
    );
  }

  /** Live nodes to fetch from: complete holders first, otherwise in random order. */
  candidates(): Candidate[] {
    const { members } = this.#deps;
    const found = new Map(this.#facts());
    for (const nodeId of this.#reported) if (!found.has(nodeId)) found.set(nodeId, false);
    return [...found]
      .flatMap(([nodeId, complete]) => {
        const peerId = members.findPeer(nodeId);
        if (peerId === undefined || nodeId === members.self || this.#banned.has(nodeId)) return [];
        return this.isUp(nodeId) ? [{ nodeId, peerId, complete, tie: this.#random() }] : [];
      })
      .sort((a, b) => Number(b.complete) - Number(a.complete) || a.tie - b.tie);
  }

  *#facts(): Iterable<[nodeId: string, complete: boolean]> {
    const { artifact_id: id, digest } = this.#artifact;
    for (const { owner, value } of this.#deps.catalog.list("holding", { id })) {
      if (value?.digest === digest) yield [owner, value.complete];
    }
  }
}

function describeChunks(chunks: readonly number[]): string {
  const named = chunks.slice(0, 3).join(", ");
  if (chunks.length === 1) return `chunk ${named}`;
  return chunks.length <= 3 ? `chunks ${named}` : `${chunks.length} chunks (${named}, …)`;
}
