/** Finds uploads on other members, and fetches them over the members' connections. */
import { request, type IncomingMessage } from "node:http";
import { AppError, type Clock } from "../../domain/index.ts";
import type { Members } from "../../gossip/index.ts";
import type { OtherUploads } from "../control/builds/uploads.ts";
import { callerHeader } from "../http/forward/forwarded-caller.ts";
import { CALLER_HEADER, type SandboxRelay } from "../http/kit/ports.ts";

/** Members asked at the same time. */
const AT_ONCE = 16;
const ASK_MS = 5_000;

export function createOtherUploads(deps: {
  readonly nodeId: string;
  readonly members: Pick<Members, "others">;
  readonly relay: Pick<SandboxRelay, "connect">;
  readonly clock: Pick<Clock, "after">;
}): OtherUploads {
  const { nodeId: via, members, relay, clock } = deps;
  const ask = async (nodeId: string, method: string, path: string): Promise<IncomingMessage> => {
    const connection = await relay.connect(nodeId);
    const caller = { actor: `node:${via}`, role: "write" } as const;
    const headers = {
      host: "localhost",
      connection: "close",
      [CALLER_HEADER]: callerHeader({ caller, from: via, via }),
    };
    connection.on("error", () => undefined);
    return new Promise((resolve, reject) => {
      const asked = request({ createConnection: () => connection, method, path, headers });
      const late = clock.after(ASK_MS, () => asked.destroy(new Error("no answer")));
      // Errors may also come after the answer has begun.
      asked.on("error", reject);
      asked.once("response", (answer) => {
        late.cancel();
        answer.once("close", () => connection.destroy());
        resolve(answer);
      });
      asked.end();
    });
  };
  const has = async (nodeId: string, hash: string): Promise<boolean> => {
    try {
      const answer = await ask(nodeId, "HEAD", `/v1/uploads/${hash}`);
      answer.resume();
      return answer.statusCode === 200;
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
      const answer = await ask(nodeId, "GET", `/v1/uploads/${hash}/content`);
      if (answer.statusCode === 200) return answer;
      answer.resume();
      throw new AppError("upload_not_found", `node ${nodeId} has the upload ${hash} no more`);
    },
  };
}
