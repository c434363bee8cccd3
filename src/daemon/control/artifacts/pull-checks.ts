/** Asks registries whether they still deliver images, and remembers their responses for a while. */
import { errorText, type ArtifactRecord } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { ImageOrigins } from "./image-origins.ts";

const CHECK_MS = 30_000;
const KEPT_MS = { success: 300_000, failure: 60_000 };

export interface PullCheckDeps extends NodeDeps<"clock"> {
  readonly origins: Pick<ImageOrigins, "check">;
}

export class PullChecks {
  readonly #deps: PullCheckDeps;
  /** By artifact id. `until` is a monotonic time. */
  readonly #results = new Map<string, { failure: string | undefined; until: number }>();

  constructor(deps: PullCheckDeps) {
    this.#deps = deps;
  }

  /** Returns why a pull with this node's saved logins would fail, if it would. */
  async findFailure(artifact: ArtifactRecord, signal: AbortSignal): Promise<string | undefined> {
    const { clock, origins } = this.#deps;
    for (const [id, { until }] of this.#results)
      if (until <= clock.monotonic()) this.#results.delete(id);
    const known = this.#results.get(artifact.artifact_id);
    if (known !== undefined) return known.failure;
    const failure = await origins
      .check(artifact, { ms: CHECK_MS, signal })
      .then(() => undefined, errorText);
    signal.throwIfAborted();
    const until = clock.monotonic() + (failure === undefined ? KEPT_MS.success : KEPT_MS.failure);
    this.#results.set(artifact.artifact_id, { failure, until });
    return failure;
  }
}
