/** Finds uploads on other members, and fetches them over the members' connections. */
import { AppError, type Clock } from "../../domain/index.ts";
import type { Members } from "../../gossip/index.ts";
import type { OtherUploads } from "../control/builds/uploads.ts";
import { requestMember } from "../http/forward/client.ts";
import type { SandboxRelay } from "../http/kit/ports.ts";

/** Members queried at the same time. */
const AT_ONCE = 16;
const RESPONSE_TIMEOUT_MS = 5_000;

export function createOtherUploads(deps: {
  readonly nodeId: string;
  readonly members: Pick<Members, "others">;
  readonly relay: Pick<SandboxRelay, "connect">;
  readonly clock: Pick<Clock, "after">;
}): OtherUploads {
  const { nodeId: via, members, relay, clock } = deps;
  const onBehalfOf = { caller: { actor: `node:${via}`, role: "write" }, from: via, via } as const;
  const timeout = { clock, ms: RESPONSE_TIMEOUT_MS };
  const send = (nodeId: string, method: string, path: string) =>
    requestMember(relay, nodeId, { method, path, onBehalfOf, timeout });
  const has = async (nodeId: string, hash: string): Promise<boolean> => {
    try {
      const response = await send(nodeId, "HEAD", `/v1/uploads/${hash}`);
      response.resume();
      return response.statusCode === 200;
    } catch {
      return false;
    }
  };
  return {
    async find(hash) {
      const others = [...members.others()];
      while (others.length > 0) {
        const some = others.splice(0, AT_ONCE);
        const found = await Promise.all(some.map((nodeId) => has(nodeId, hash)));
        const at = found.indexOf(true);
        if (at >= 0) return some[at];
      }
      return undefined;
    },
    async read(nodeId, hash) {
      const response = await send(nodeId, "GET", `/v1/uploads/${hash}/content`);
      if (response.statusCode === 200) return response;
      response.resume();
      throw new AppError("upload_not_found", `node ${nodeId} no longer has the upload ${hash}`);
    },
  };
}
