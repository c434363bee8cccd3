/**
 * Founds a cluster once all participants have promised, and responds to the attempts of others.
 *
 * Two attempts with a common participant never both succeed. That participant promises the second
 * attempt only if the first founder takes part in it too. The first founder then either gives up
 * its own attempt when it promises, or has succeeded and refuses.
 */
import { KeyedLock, errorText } from "../../domain/index.ts";
import type { Memory } from "./memory.ts";
import { send, type Attempt, type Response } from "./messages.ts";
import { findConflict, participantsOf, type Situation } from "./obstacles.ts";
import type { FormationDeps } from "./ports.ts";
import { hostAndPort } from "./survey.ts";

export class Founding {
  readonly #deps: FormationDeps;
  readonly #memory: Memory;
  /** Promises and the founding itself take turns. */
  readonly #lock = new KeyedLock();
  #attempt: string | undefined;

  constructor(deps: FormationDeps, memory: Memory) {
    this.#deps = deps;
    this.#memory = memory;
  }

  /** The id of this node's attempt, as long as that attempt can succeed. */
  get attempt(): string | undefined {
    return this.#attempt;
  }

  async respond(attempt: Attempt): Promise<Response<"promise">> {
    const refusal = await this.#lock.run("founding", async () => {
      const reason = this.#findRefusal(attempt);
      if (reason !== undefined || attempt.id === this.#attempt) return reason;
      this.#attempt = undefined;
      await this.#memory.addPromise(attempt);
      return undefined;
    });
    return { node_id: this.#deps.nodeId, refusal };
  }

  /** @returns what this node waits for, or undefined if it has founded the cluster */
  async tryToFound(situation: Situation, signal: AbortSignal): Promise<string | undefined> {
    const { nodeId, catalogId, random, actions, log } = this.#deps;
    const attempt = {
      id: random.uuid(),
      founder: { node_id: nodeId, catalog_id: catalogId },
      participants: participantsOf(situation).map(({ node_id }) => node_id),
    };
    try {
      const refusal =
        (await this.#lock.run("founding", () => Promise.resolve(this.#begin(attempt)))) ??
        (await this.#collectPromises(attempt, situation, signal));
      if (refusal !== undefined) return `the agreement of all peers: ${refusal}`;
      return await this.#lock.run("founding", async () => {
        signal.throwIfAborted();
        const isCurrent = this.#attempt === attempt.id && this.#findRefusal(attempt) === undefined;
        if (!isCurrent) return "another node to found the cluster";
        await actions.found();
        log.info("founded a cluster with the promises of all peers", {
          nodes: attempt.participants,
        });
        return undefined;
      });
    } finally {
      this.#attempt = undefined;
    }
  }

  #begin(attempt: Attempt): string | undefined {
    const refusal = this.#findRefusal(attempt);
    if (refusal === undefined) this.#attempt = attempt.id;
    return refusal;
  }

  /** @returns the first refusal, or undefined if all participants have promised */
  async #collectPromises(
    attempt: Attempt,
    { responders, own }: Situation,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const others = responders.filter(({ status }) => status.boot_id !== own.boot_id);
    const refusals = await Promise.all(
      others.map(async ({ address, status }) => {
        try {
          const request = { type: "promise", attempt } as const;
          const { node_id, refusal } = await send(this.#deps.discovery, address, request, signal);
          return node_id === status.node_id ? refusal : `${status.node_id} has a new address`;
        } catch (error) {
          return `no promise from ${hostAndPort(address)} (${errorText(error)})`;
        }
      }),
    );
    return refusals.find((refusal) => refusal !== undefined);
  }

  #findRefusal(attempt: Attempt): string | undefined {
    const { nodeId, hasLeft, cluster } = this.#deps;
    if (hasLeft) return `${nodeId} has left its cluster`;
    const known = cluster.members.config()?.cluster_id ?? this.#memory.clusterId;
    if (known !== undefined) return `${nodeId} knows the cluster ${known}`;
    return findConflict(this.#memory.promises, attempt);
  }
}
