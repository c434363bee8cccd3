/** Sends one request to another member's daemon, and returns its answer. */
import type { z } from "zod";
import { AppError, isAppError } from "../../../domain/index.ts";
import {
  ask,
  decodeJson,
  encodeJson,
  type Members,
  type Transport,
} from "../../../gossip/index.ts";

export interface MemberQuestion<T> {
  readonly protocol: Parameters<Transport["request"]>[1];
  readonly question: object;
  readonly answer: z.ZodType<T>;
  readonly timeoutMs: number;
}

/** @throws AppError peer_unreachable, wire_invalid, and errors of the handler on the other node */
export async function askMember<T>(
  { transport, members }: { readonly transport: Transport; readonly members: Members },
  nodeId: string,
  { protocol, question, answer, timeoutMs }: MemberQuestion<T>,
): Promise<T> {
  const peer = members.peerOf(nodeId);
  if (peer === undefined) throw new AppError("peer_unreachable", `${nodeId} is not a member`);
  const read = (bytes: Uint8Array) => decodeJson(answer, bytes, `the answer of ${nodeId}`);
  const asked = { to: peer, protocol, body: encodeJson(question), read };
  try {
    return await ask(transport, asked, { timeoutMs });
  } catch (error) {
    if (!isAppError(error, "peer_unreachable")) throw error;
    // The message names the node, because operators don't know peer ids.
    const { cause } = error;
    throw new AppError("peer_unreachable", `${nodeId} cannot be reached`, { cause });
  }
}
