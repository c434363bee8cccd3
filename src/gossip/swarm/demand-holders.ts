/** Chooses the holders that are asked for chunks on demand, by how they have responded lately. */
import type { PreparedImage } from "../../domain/index.ts";
import type { PeerId } from "../ports/ports.ts";
import { BUCKET_SOURCE, type HolderDeps } from "./holders.ts";

/** A holder is slow when it has responded to no request for this long, */
const SILENT_MS = 250;
/** or keeps one request waiting this many times longer. */
const MAX_SILENT_PERIODS = 8;
/** A holder that was slow or has failed is asked after the others for this long. */
const DEMOTED_MS = 10_000;

export interface Holder {
  readonly nodeId: string;
  readonly peerId: PeerId;
}

interface Load {
  requests: number;
  responses: number;
  demotedUntil: number;
}

interface TrackedRequest {
  /** Resolves when another holder should be asked as well. */
  readonly slow: Promise<void>;
  end(hasDelivered: boolean): void;
}

type Image = Pick<PreparedImage, "artifactId" | "digest">;

export class DemandHolders {
  readonly #deps: HolderDeps;
  readonly #random: () => number;
  readonly #loads = new Map<string, Load>();
  /** For an image whose own artifact id has no live holder: another id of its bytes that has. */
  readonly #otherIds = new WeakMap<Image, string>();

  constructor(deps: HolderDeps, random: () => number) {
    this.#deps = deps;
    this.#random = random;
  }

  /** The live nodes that hold the whole artifact, best first, and then the bucket. */
  findSources(image: Image): Holder[] {
    const isInBucket = this.#deps.bucket?.has(image.digest) === true;
    return [...this.find(image), ...(isInBucket ? [{ nodeId: BUCKET_SOURCE, peerId: "" }] : [])];
  }

  /** The live nodes that hold the whole artifact, best first. */
  find(image: Image): Holder[] {
    const { members, liveness, clock } = this.#deps;
    const now = clock.monotonic();
    return this.#listNodes(image)
      .flatMap((nodeId) => {
        const peerId = members.findPeer(nodeId);
        if (peerId === undefined || !liveness.isUp(nodeId)) return [];
        const { requests, demotedUntil } = this.#getLoad(nodeId);
        const demoted = Number(demotedUntil > now || liveness.isLinkBroken(nodeId));
        return [{ nodeId, peerId, demoted, load: requests + this.#random() }];
      })
      .sort((a, b) => a.demoted - b.demoted || a.load - b.load);
  }

  /** Explains why `find` has found none. */
  explainAbsence(image: Image): string {
    const away = this.#listNodes(image).sort();
    if (away.length === 0) return "no other node holds the image";
    return `no node that holds the image can be reached (${away.join(", ")})`;
  }

  /** @param patience multiplies the time after which the holder is slow */
  track({ nodeId }: Holder, patience: number): TrackedRequest {
    const { clock } = this.#deps;
    const load = this.#getLoad(nodeId);
    const demote = () => (load.demotedUntil = clock.monotonic() + DEMOTED_MS);
    load.requests++;
    let timer: { cancel(): void } | undefined;
    const slow = new Promise<void>((resolve) => {
      const watch = (period: number) => {
        const { responses } = load;
        timer = clock.after(SILENT_MS * patience, () => {
          if (load.responses > responses && period < MAX_SILENT_PERIODS) return watch(period + 1);
          demote();
          resolve();
        });
      };
      watch(1);
    });
    return {
      slow,
      end(hasDelivered) {
        timer?.cancel();
        load.requests--;
        if (hasDelivered) load.responses++;
        else demote();
      },
    };
  }

  /** Searches all holdings only while the known artifact id has no live holder. */
  #listNodes(image: Image): string[] {
    const { catalog, members, liveness } = this.#deps;
    const list = (options?: { id: string }) =>
      [...catalog.list("holding", options)].filter(
        ({ owner, value }) =>
          owner !== members.self && value?.digest === image.digest && value.complete,
      );
    let found = list({ id: this.#otherIds.get(image) ?? image.artifactId });
    if (!found.some(({ owner }) => liveness.isUp(owner))) {
      found = list();
      const live = found.find(({ owner }) => liveness.isUp(owner));
      if (live !== undefined) this.#otherIds.set(image, live.id);
    }
    return [...new Set(found.map(({ owner }) => owner))];
  }

  #getLoad(nodeId: string): Load {
    const load = this.#loads.get(nodeId) ?? { requests: 0, responses: 0, demotedUntil: 0 };
    this.#loads.set(nodeId, load);
    return load;
  }
}
