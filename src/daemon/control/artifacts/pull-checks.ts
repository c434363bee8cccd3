/** Asks registries whether they still deliver images, and remembers their responses for a while. */
import { LRUCache } from "lru-cache";
import { errorText, isAppError, type ArtifactRecord } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { ImageOrigins } from "./image-origins.ts";
import { toRegistry } from "./repairs.ts";

const CHECK_MS = 30_000;
const MAX_RESULTS = 100_000;
const KEPT_MS = { success: 300_000, failure: 60_000 };

export interface PullCheckDeps extends NodeDeps<"clock"> {
  readonly origins: Pick<ImageOrigins, "check">;
}

export class PullChecks {
  readonly #deps: PullCheckDeps;
  readonly #failureMs: number;
  /** By artifact id, or by a registry that is down. `until` is a monotonic time. */
  /** With `max`, the cache would allocate all its entries at once. */
  readonly #results = new LRUCache<string, { failure: string | undefined; until: number }>({
    maxSize: MAX_RESULTS,
    sizeCalculation: () => 1,
  });

  /** @param failureMs how long a failure is remembered */
  constructor(deps: PullCheckDeps, failureMs = KEPT_MS.failure) {
    this.#deps = deps;
    this.#failureMs = failureMs;
  }

  /** Returns why a pull with this node's saved logins would fail, if it would. */
  async findFailure(artifact: ArtifactRecord, signal: AbortSignal): Promise<string | undefined> {
    const { clock, origins } = this.#deps;
    let key = artifact.artifact_id;
    const known = [key, toRegistry(artifact)]
      .map((name) => this.#results.get(name))
      .find((result) => result && result.until > clock.monotonic());
    if (known !== undefined) return known.failure;
    let failure: string | undefined;
    try {
      await origins.check(artifact, { ms: CHECK_MS, signal });
    } catch (error) {
      failure = errorText(error);
      // Otherwise each of its images would wait for the time limit.
      if (isAppError(error, "registry_unavailable")) key = toRegistry(artifact);
    }
    signal.throwIfAborted();
    const until = clock.monotonic() + (failure === undefined ? KEPT_MS.success : this.#failureMs);
    this.#results.set(key, { failure, until });
    return failure;
  }
}
