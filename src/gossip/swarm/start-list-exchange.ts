/** Requests start lists from an image's holders, and gives them new lists. */
import type { StartList, StartListExchange, StartListKey } from "../../domain/index.ts";
import type { Transport } from "../ports/ports.ts";
import type { DemandHolders, Holder } from "./demand-holders.ts";
import {
  decodeMessage,
  encodeMessage,
  startListResponseSchema,
  type SwarmRequest,
} from "./messages.ts";

const TIMEOUT_MS = 2_000;

export function createStartListExchange(
  transport: Transport,
  holders: DemandHolders,
): StartListExchange {
  const exchange = async ({ peerId }: Holder, key: StartListKey, offered?: StartList) => {
    const { digest, project } = key;
    const indexes = offered && [...offered];
    const request: SwarmRequest = { v: 1, kind: "start_list", digest, project, indexes };
    const body = encodeMessage(request);
    const response = await transport.request(peerId, "swarm", body, { timeoutMs: TIMEOUT_MS });
    return decodeMessage(startListResponseSchema, response).head.indexes;
  };
  return {
    fetch(artifactId, key) {
      const lists = holders.find({ artifactId, digest: key.digest }).map(async (holder) => {
        const list = await exchange(holder, key);
        if (list === undefined) throw new Error("the holder has no list");
        return list;
      });
      return Promise.any(lists).catch(() => undefined);
    },
    async publish(artifactId, key, list) {
      const found = holders.find({ artifactId, digest: key.digest });
      const lists = found.map((holder) => exchange(holder, key, list).catch(() => undefined));
      return (await Promise.all(lists)).filter((list) => list !== undefined);
    },
  };
}
