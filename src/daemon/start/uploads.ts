/** Opens this node's uploads, and lets it fetch those of other members through their API. */
import { AppError } from "../../domain/index.ts";
import { type OtherUploads, Uploads, type UploadService } from "../control/builds/uploads.ts";
import { requestMember } from "../http/forward/client.ts";
import { createClusterUploads } from "../control/builds/upload-rpc.ts";
import { connectToMember } from "./relay.ts";
import type { BaseState } from "./state.ts";

/** Members queried at the same time. */
const AT_ONCE = 16;
const RESPONSE_TIMEOUT_MS = 5_000;

export async function openUploads(
  state: BaseState,
): Promise<{ uploads: Uploads; uploadService: UploadService }> {
  const { projectSuspensions, log, clock, random } = state;
  const { records, transport, members, space, quotas } = state;
  const uploads = new Uploads({
    projectSuspensions,
    log: log.child({ module: "steps" }),
    clock,
    random,
    space,
    quotas,
    dir: state.dirs.uploads,
    otherUploads: createOtherUploads(state),
  });
  await uploads.load();
  const uploadService: UploadService = {
    own: (hash) => uploads.own(hash),
    has: (hash) => uploads.has(hash),
    read: (hash) => uploads.read(hash),
    receive: (...input) => uploads.receive(...input),
    cluster: createClusterUploads({ records, transport, members, own: uploads }),
  };
  return { uploads, uploadService };
}

function createOtherUploads(state: BaseState): OtherUploads {
  const { nodeId: via, members, clock } = state;
  const relay = { connect: (nodeId: string) => connectToMember(state, nodeId) };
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
