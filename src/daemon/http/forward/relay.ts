/**
 * Passes requests for a sandbox or volume of another node on to that node, whole and in both
 * directions while they last. The other node trusts this one, which has checked the caller.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { unescape } from "node:querystring";
import type { Duplex } from "node:stream";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { AppError, isAppError } from "../../../domain/index.ts";
import { assertMayLookInside } from "../middleware/auth.ts";
import { passRequest, passedHeaders } from "./forward-request.ts";
import {
  CALLER_HEADER,
  CLIENT_HOST_HEADER,
  doorOf,
  type AppContext,
  type AppDeps,
  type AppMiddleware,
} from "../kit/ports.ts";
import { callerHeader } from "../middleware/forwarded-caller.ts";
import { traceHeader } from "../middleware/tracing.ts";

/** Snapshots and rollbacks find their node by themselves. */
const PATH =
  /^\/v1\/sandboxes\/([^/]+)(?:\/(?:network|timeout|stats|pause|resume|fork)|(\/(?:processes|files|log)(?:\/.*)?))?$/;

/** The same of E2B's API. */
const E2B_PATH = /^\/e2b(?:\/v\d)?\/sandboxes\/([^/]+)(?:\/(?!snapshots$)[a-z]+)?$/;

/** Uploads of E2B's clients go to the node that has given the address. */
const UPLOAD = /^\/e2b\/uploads\/([^/]+)$/;

/** Hosts ask any node for the bytes of an artifact, and for their sum. */
const OF_BYTES: ReadonlySet<string> = new Set([
  "/cube/template/artifact/download",
  "/cube/rootfs-artifact",
]);

/** Finds a node that has the bytes, for a request that this node can't answer. */
async function holderOf(queries: AppDeps["queries"], c: AppContext): Promise<string | undefined> {
  const id = c.req.query("artifact_id")?.trim();
  if (id === undefined) return undefined;
  try {
    // Only bytes on the own disk have a size there.
    if (queries.artifact(id).disk_bytes !== undefined) return undefined;
    const { nodes } = await queries.whyArtifact(id);
    return nodes.find(({ holding, healthy }) => holding === "complete" && healthy)?.node_id;
  } catch (error) {
    if (isAppError(error, "artifact_not_found")) return undefined;
    throw error;
  }
}

/** Any node answers questions about volumes. */
const VOLUME = /^\/v1\/volumes\/([^/]+)$/;

export const relayToNode =
  ({ relay, queries, auth }: Pick<AppDeps, "relay" | "queries" | "auth">): AppMiddleware =>
  async (c, next) => {
    const [, id, inside] = PATH.exec(c.req.path) ?? E2B_PATH.exec(c.req.path) ?? [];
    const { incoming, outgoing } = c.env ?? {};
    const canRelay = relay !== undefined && incoming !== undefined && outgoing !== undefined;
    if (!canRelay || doorOf(c) === "member") return next();
    const passOn = async (node: string) => {
      const passed = { caller: c.get("caller"), from: c.get("from"), via: queries.nodeId };
      const connection = await relay.connect(node);
      c.set("passedOn", true);
      const path = c.req.path + new URL(c.req.url).search;
      Object.assign(incoming.headers, traceHeader(c));
      await pass(connection, { incoming, outgoing, caller: callerHeader(passed), node, path });
      return RESPONSE_ALREADY_SENT;
    };
    const volume = c.req.method === "DELETE" ? VOLUME.exec(c.req.path)?.[1] : undefined;
    if (volume !== undefined) {
      const node = await relay.nodeOfVolume(volume);
      return node === undefined ? next() : passOn(node);
    }
    const uploadTo = UPLOAD.exec(c.req.path)?.[1];
    if (uploadTo !== undefined) {
      const node = unescape(uploadTo);
      return node === queries.nodeId ? next() : passOn(node);
    }
    const holder = OF_BYTES.has(c.req.path) ? await holderOf(queries, c) : undefined;
    if (holder !== undefined) return passOn(holder);
    if (id === undefined) return next();
    if (queries.sandboxes().some((one) => one.sandbox_id === id || one.name === id)) return next();
    // The other node trusts this one, and would show everything.
    if (inside !== undefined) assertMayLookInside(c, auth);
    const node = await relay.nodeOf(id);
    return node === undefined ? next() : passOn(node);
  };

interface Passing {
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
  readonly caller: string;
  readonly node: string;
  readonly path: string;
}

async function pass(
  connection: Duplex,
  { incoming, outgoing, caller, node, path }: Passing,
): Promise<void> {
  // The other node must not see the secret.
  const { authorization: _token, "x-api-key": _key, ...headers } = passedHeaders(incoming.headers);
  const client = { [CLIENT_HOST_HEADER]: incoming.headers.host ?? "" };
  const named = { ...headers, ...client, host: "localhost", [CALLER_HEADER]: caller };
  try {
    await passRequest({ connection, incoming, outgoing, headers: named, path });
  } catch (cause) {
    throw new AppError("peer_unreachable", `node ${node} has cut the connection`, { cause });
  }
}
