/**
 * Proxies requests to ports of sandboxes, through any node: HTTP and whatever it is upgraded to,
 * such as WebSockets. Both directions stream without a time limit, as fast as the slower side.
 */
import { ServerResponse, type IncomingMessage, type OutgoingHttpHeaders } from "node:http";
import type { Duplex } from "node:stream";
import {
  AppError,
  ENVD_PORT,
  reaches,
  isSandboxId,
  ownReference,
  type Log,
  type SandboxInfo,
  type Caller,
} from "../../../domain/index.ts";
import type { AwaitResponse } from "../../control/lifecycle/sandbox-traces.ts";
import type { GuessLimit } from "../kit/callers.ts";
import { MAX_HEADER_BYTES } from "../kit/header-limits.ts";
import type { Revocations } from "../kit/revocations.ts";
import { hostName } from "../kit/shared-address.ts";
import { startRequest } from "../forward/client.ts";
import { endToEndHeaders, joinUpgraded, pipeResponse, proxyRequest } from "../forward/proxy.ts";
import { CALLER_HEADER, type ListenerKind, type Peer } from "../kit/ports.ts";
import { TOKEN_HEADER, type Admit, type Admitted } from "./admission.ts";
import { GuestDuplex } from "./duplex.ts";
import {
  CUBE_TRAFFIC_HEADER,
  TRAFFIC_HEADER,
  admitToPorts,
  assertMayUsePorts,
} from "./port-rules.ts";
import { securePort, withRequestHost } from "./port-options.ts";
import { SandboxPorts, type ReachDeps } from "./reach.ts";
import { sendError } from "./error-response.ts";
import { sendPreflight, parseSignedFile } from "./signed-request.ts";
import { PORT_HEADER, SANDBOX_HEADER, single, parseTarget, type Target } from "./target.ts";

export interface Gateway {
  /** Reports whether the request is for a sandbox. */
  takes(request: IncomingMessage): boolean;
  /** Serves a request that it `takes`. */
  serve(request: IncomingMessage, response: ServerResponse, peer: Peer): void;
  /** Reports whether a request's offer of another protocol is for a sandbox's port to decide. */
  takesUpgrade(request: IncomingMessage): boolean;
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, peer: Peer): void;
}

/** Serves envd's protocol for this node's sandboxes, and checks the callers itself. */
export interface Envd {
  serve(
    request: IncomingMessage,
    response: ServerResponse,
    about: {
      readonly sandbox: SandboxInfo;
      readonly from: string;
      readonly onResponse?: () => void;
    },
  ): Promise<void>;
}

export interface GatewayDeps extends ReachDeps {
  readonly admit: Admit;
  readonly envd: Envd;
  readonly guesses: GuessLimit;
  readonly revocations: Revocations;
  readonly awaitResponse?: AwaitResponse;
  readonly log: Log;
  /** Names of the daemon itself. */
  readonly ownNames: readonly string[];
}

/** Headers for the port. The next node's gateway also gets the target, which it need not guess. */
function headersFor(
  { headers, socket }: IncomingMessage,
  { sandboxId, port }: Target,
  { isNode, listener, admitted }: { isNode: boolean; listener: ListenerKind; admitted: Admitted },
): OutgoingHttpHeaders {
  const { [TOKEN_HEADER]: _token, [CALLER_HEADER]: _caller, ...passed } = endToEndHeaders(headers);
  if (admitted.hasOwnApiKey === true) delete passed["x-api-key"];
  passed["host"] ??= single(headers[":authority"]);
  if (listener !== "member") {
    const before = headers["x-forwarded-for"];
    const from = socket.remoteAddress ?? "unix";
    passed["x-forwarded-for"] = before === undefined ? from : `${String(before)}, ${from}`;
    passed["x-forwarded-proto"] ??= "encrypted" in socket ? "https" : "http";
  }
  if (isNode) {
    const next = { [SANDBOX_HEADER]: sandboxId, [PORT_HEADER]: String(port) };
    return { ...passed, ...next, [CALLER_HEADER]: admitted.header };
  }
  const { [SANDBOX_HEADER]: _id, [PORT_HEADER]: _port, ...rest } = passed;
  const { [TRAFFIC_HEADER]: _secret, [CUBE_TRAFFIC_HEADER]: _cube, ...others } = rest;
  return others;
}

interface Destination {
  readonly target: Target;
  readonly peer: Peer;
}

/** A connection towards the port, or the sandbox whose envd protocol this node serves. */
type Reached =
  | {
      readonly connection: Duplex;
      readonly headers: OutgoingHttpHeaders;
      readonly maxHeaderSize?: number;
    }
  | { readonly sandbox: SandboxInfo; readonly from: string };

/**
 * Names belong to the caller's project. An id means the same for everybody, because the ports may
 * be public, or opened by the sandbox's own tokens.
 */
function toReference({ project, role }: Caller, idOrName: string): string {
  if (isSandboxId(idOrName)) return idOrName;
  if (project !== undefined) return ownReference(project, idOrName);
  // Without a token nobody may try out the names of a project.
  return reaches(role, "use") ? idOrName : idOrName.replaceAll("/", "%2F");
}

/** @throws AppError as `SandboxPorts`; unauthorized, forbidden, too_many_requests */
function createReach(deps: GatewayDeps) {
  const ports = new SandboxPorts(deps);
  return async (
    incoming: IncomingMessage,
    { target, peer }: Destination,
    client: ServerResponse | Duplex,
  ): Promise<Reached> => {
    const { port } = target;
    const { listener } = peer;
    const admitted = deps.admit(incoming, peer, target);
    const sandboxId = toReference(admitted.caller, target.sandboxId);
    const leave = await deps.relay?.gate?.enter(sandboxId);
    if (leave !== undefined) client.once("close", leave);
    if (client.closed) leave?.();
    const location = await ports.find(sandboxId, listener !== "member").catch((error: unknown) => {
      // Only E2B's clients need to know that a sandbox is gone before they have shown a token.
      const isOwn = incoming.headers[SANDBOX_HEADER] !== undefined && listener !== "member";
      if (isOwn && !reaches(admitted.caller.role, "use")) assertMayUsePorts(admitted.caller);
      throw error;
    });
    if ("nodeId" in location) {
      leave?.();
      const connection = await ports.connectNode(sandboxId, location.nodeId);
      const headers = headersFor(incoming, target, { isNode: true, listener, admitted });
      return { connection, headers };
    }
    const { sandbox } = location;
    deps.revocations.assertPortsOpen(sandbox);
    if (port === ENVD_PORT && (await ports.hasAgent(sandbox))) {
      return { sandbox, from: admitted.from };
    }
    const trafficToken = single(
      incoming.headers[TRAFFIC_HEADER] ?? incoming.headers[CUBE_TRAFFIC_HEADER],
    );
    const recipient = admitToPorts(deps, sandbox, { ...admitted, trafficToken });
    deps.guests?.noteUse(sandbox.sandbox_id, client);
    const connection = await securePort(await ports.connect(sandbox, port), sandbox, port);
    deps.revocations.watch(recipient ?? { actor: "anonymous" }, connection, sandbox);
    const headers = headersFor(incoming, target, { isNode: false, listener, admitted });
    return {
      connection,
      headers: withRequestHost(headers, sandbox, port),
      maxHeaderSize: MAX_HEADER_BYTES,
    };
  };
}

/** Finds the sandbox of a signed request. @throws AppError unauthorized, too_many_requests */
async function findSigner(
  { guests, relay, guesses }: GatewayDeps,
  request: IncomingMessage,
): Promise<Target> {
  const signed = parseSignedFile(request);
  const from = request.socket.remoteAddress ?? "unix";
  const own = signed && guests?.findSigner(signed);
  const sandboxId = own ?? (signed && (await relay?.findSigner(signed))?.sandboxId);
  if (sandboxId === undefined) {
    guesses.wrong(from);
    throw new AppError("unauthorized", "the signature belongs to no running sandbox");
  }
  return { sandboxId, port: ENVD_PORT };
}

export function createGateway(deps: GatewayDeps): Gateway {
  const reach = createReach(deps);
  const ownNames = new Set(deps.ownNames.map(hostName));
  const fail = (response: ServerResponse, error: unknown, target: Target): void => {
    const { sandboxId, port } = target;
    deps.log.debug("a request did not reach its sandbox", { sandboxId, port, err: error });
    sendError(response, error, target);
  };

  const pass = async (
    incoming: IncomingMessage,
    outgoing: ServerResponse,
    destination: Destination,
  ): Promise<void> => {
    const onResponse = deps.awaitResponse?.(destination.target.sandboxId, destination.target.port);
    const reached = { ...(await reach(incoming, destination, outgoing)), onResponse };
    if ("sandbox" in reached) return deps.envd.serve(incoming, outgoing, reached);
    // The HTTP parsers of both sides copy the bodies, so nothing else keeps a chunk.
    if (reached.connection instanceof GuestDuplex) reached.connection.freeUsedChunks();
    await proxyRequest({ ...reached, incoming, outgoing });
  };

  const change = async (
    incoming: IncomingMessage,
    { client, head }: { client: Duplex; head: Buffer },
    destination: Destination,
  ): Promise<void> => {
    const onResponse = deps.awaitResponse?.(destination.target.sandboxId, destination.target.port);
    const reached = await reach(incoming, destination, client);
    if ("sandbox" in reached) throw new AppError("port_closed", "envd takes no other protocol");
    const { connection, maxHeaderSize } = reached;
    client.once("close", () => connection.destroy());
    const { upgrade = "" } = incoming.headers;
    const headers = {
      ...reached.headers,
      connection: "upgrade",
      upgrade,
    };
    const { method, url: path } = incoming;
    const upgradeRequest = startRequest(connection, {
      method,
      path,
      headers,
      body: incoming,
      maxHeaderSize,
    });
    await new Promise<void>((resolve, reject) => {
      upgradeRequest.on("error", reject);
      upgradeRequest.once("upgrade", (response, guest, first) => {
        onResponse?.();
        resolve(joinUpgraded(response, { client, head }, { server: guest, first }));
      });
      // The port does not want the other protocol.
      upgradeRequest.once("response", (response) =>
        resolve(pipeResponse(response, closing(incoming, client))),
      );
    });
  };

  return {
    takes: (request) => (parseTarget(request, ownNames) ?? parseSignedFile(request)) !== undefined,
    serve(request, response, peer) {
      const named = parseTarget(request, ownNames);
      if (named === undefined && request.method === "OPTIONS") {
        return sendPreflight(request, response);
      }
      const target = named ?? { sandboxId: "", port: ENVD_PORT };
      const found = named === undefined ? findSigner(deps, request) : Promise.resolve(named);
      found
        .then((to) => pass(request, response, { target: to, peer }))
        .catch((error: unknown) => fail(response, error, target));
    },
    takesUpgrade(request) {
      const target = parseTarget(request, ownNames);
      return target !== undefined && target.port !== ENVD_PORT;
    },
    upgrade(request, client, head, peer) {
      const target = parseTarget(request, ownNames);
      if (target === undefined) return void client.destroy();
      change(request, { client, head }, { target, peer }).catch((error: unknown) =>
        fail(closing(request, client), error, target),
      );
    },
  };
}

/** An ordinary response on a connection that the server has handed over for an upgrade. */
function closing(request: IncomingMessage, client: Duplex): ServerResponse {
  const response = new ServerResponse(request);
  response.shouldKeepAlive = false;
  response.assignSocket(client as Parameters<ServerResponse["assignSocket"]>[0]);
  response.once("finish", () => client.end());
  return response;
}
