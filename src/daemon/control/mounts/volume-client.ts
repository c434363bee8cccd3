/** Connects a served mount to the server on its volume's node. */
import { type Duplex, duplexPair } from "node:stream";
import { AppError, ERRORS, type ErrorCode } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import {
  type OpenRequest,
  VOLUME_TARGET,
  VolumeChannel,
  openReplySchema,
} from "./volume-channel.ts";
import type { VolumeServer } from "./volume-server.ts";

/** The volume's node may have to boot a guest first. */
const REPLY_MS = 300_000;

export interface VolumeClientDeps extends NodeDeps<"transport" | "members" | "nodes" | "clock"> {
  readonly volumeService: Pick<NodeVolumes, "findNode">;
  readonly server: Pick<VolumeServer, "accept">;
}

function connectLocally({ server }: VolumeClientDeps): Duplex {
  const [own, other] = duplexPair();
  own.once("close", () => other.destroy());
  server.accept(other.once("close", () => own.destroy()));
  return own;
}

async function connectToNode(deps: VolumeClientDeps, nodeId: string, key: string): Promise<Duplex> {
  const { members, nodes, transport } = deps;
  const isDown = () => nodes.get(nodeId)?.healthy !== true;
  const peer = members.findPeer(nodeId);
  if (peer === undefined || transport.pipes === undefined || isDown())
    throw new AppError("peer_unreachable", `volume ${key} is on ${nodeId}, which does not respond`);
  const connection = await transport.pipes.connect(peer);
  // The connection to a host that has lost its power would stay open for minutes.
  connection.once(
    "close",
    nodes.onChange(() => isDown() && connection.destroy()),
  );
  connection.write(`CONNECT ${VOLUME_TARGET} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
  return connection;
}

/**
 * @param pack gives the files that `request.fill` offers
 * @returns a channel for FUSE messages
 * @throws AppError peer_unreachable, and as `DiskHolders.open`
 */
export async function openVolumeChannel(
  deps: VolumeClientDeps,
  request: OpenRequest,
  pack?: () => Promise<AsyncIterable<Uint8Array>>,
): Promise<VolumeChannel> {
  const nodeId = await deps.volumeService.findNode(request.key, deps.members.self);
  const channel = new VolumeChannel(
    nodeId === undefined ? connectLocally(deps) : await connectToNode(deps, nodeId, request.key),
  );
  const readReply = async () => {
    const timer = deps.clock.after(REPLY_MS, () => channel.close());
    const { error, wants_files } = await channel
      .readJson(openReplySchema)
      .finally(() => timer.cancel());
    if (error === undefined) return { wantsFiles: wants_files === true };
    throw new AppError(error.code in ERRORS ? (error.code as ErrorCode) : "internal", error.detail);
  };
  try {
    await channel.sendJson(request);
    if ((await readReply()).wantsFiles && pack !== undefined) {
      await channel.sendArchive(await pack());
      await readReply();
    }
    return channel;
  } catch (error) {
    channel.close();
    throw error;
  }
}
