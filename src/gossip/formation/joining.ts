/** Joins the cluster of a member that has responded, in place of a former member if necessary. */
import { errorText, isAppError, type ErrorCode } from "../../domain/index.ts";
import { pickOne } from "../ports/pick.ts";
import { send } from "./messages.ts";
import type { FormationDeps } from "./ports.ts";
import type { Responder } from "./survey.ts";

/** These refusals last for a while and leave the token unused, so a retry needs no new token. */
const LASTING: readonly ErrorCode[] = ["node_name_taken", "node_has_templates", "clock_skew"];
/** A token is replaced before it expires. Its member may also have been upgraded meanwhile. */
const TOKEN_KEPT_MS = 90_000;

export class Joining {
  readonly #deps: FormationDeps;
  #token:
    | { readonly text: string; readonly clusterId: string | undefined; readonly untilMs: number }
    | undefined;

  constructor(deps: FormationDeps) {
    this.#deps = deps;
  }

  /** @returns what this node waits for, or undefined if it has joined */
  async tryToJoin(members: readonly Responder[], signal: AbortSignal): Promise<string | undefined> {
    const able = members.filter(({ status }) => status.has_quorum);
    const clusters = [...new Set(able.map(({ status }) => status.cluster_id))].sort();
    if (clusters.length > 1) {
      return `a choice between the clusters ${clusters.join(" and ")}, which both have the secret: give each cluster its own secret and peers`;
    }
    const member = pickOne(this.#deps.random, able);
    if (member === undefined) {
      return "a quorum: the members that respond reach no majority of their voters. If the other voters are gone for good, run `templatecenter cluster leave --force` and then `templatecenter cluster token` on a member";
    }
    try {
      await this.#join(member, signal);
      return undefined;
    } catch (error) {
      signal.throwIfAborted();
      return `admission to the cluster ${String(member.status.cluster_id)}: ${errorText(error)}`;
    }
  }

  async #join(member: Responder, signal: AbortSignal): Promise<void> {
    const { discovery, nodeId } = this.#deps;
    try {
      await this.#useToken(member, signal);
    } catch (error) {
      if (!isAppError(error, "node_name_taken")) throw error;
      await send(discovery, member.address, { type: "replace", node_id: nodeId }, signal);
      await this.#useToken(member, signal);
    }
  }

  async #useToken({ address, status }: Responder, signal: AbortSignal): Promise<void> {
    const { discovery, actions, nodeId, clock } = this.#deps;
    if (
      this.#token === undefined ||
      this.#token.clusterId !== status.cluster_id ||
      clock.monotonic() > this.#token.untilMs
    ) {
      const { token } = await send(discovery, address, { type: "token", node_id: nodeId }, signal);
      this.#token = {
        text: token,
        clusterId: status.cluster_id,
        untilMs: clock.monotonic() + TOKEN_KEPT_MS,
      };
    }
    signal.throwIfAborted();
    try {
      await actions.join(this.#token.text);
    } catch (error) {
      if (!isAppError(error) || !LASTING.includes(error.code)) this.#token = undefined;
      throw error;
    }
  }
}
