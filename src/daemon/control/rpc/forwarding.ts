/**
 * Sends some requests through a third member while the direct link is broken. The member behind
 * that link still starts sandboxes, so its last facts would neither protect a template nor keep a
 * quota exact.
 */
import { z } from "zod";
import { AppError, candidateOrder, isAppError } from "../../../domain/index.ts";
import type { Transport } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { overrideTransport, type ReachDeps } from "./fail-fast.ts";
import { defineProtocol } from "./protocol.ts";
import { createRpcClient, serveRpc } from "./rpc.ts";

/** Their requests are JSON, and their handlers do not depend on the sender. */
const FORWARDED = ["refs", "quotas"] as const;

const MAX_TIMEOUT_MS = 600_000;

export const forwardProtocol = defineProtocol({
  id: "forward",
  subject: "a request for a third member",
  methods: {
    send: {
      request: z.object({
        to: z.string().max(256),
        protocol: z.enum(FORWARDED),
        body: z.string(),
        timeout_ms: z.number().positive().max(MAX_TIMEOUT_MS),
      }),
      response: "bytes",
    },
  },
});

/** @param direct must fail fast, so that a third member without a link takes no time */
export function withForwarding(
  direct: Transport,
  { members, liveness, clock }: NodeDeps<"members" | "clock"> & Pick<ReachDeps, "liveness">,
): Transport {
  serveRpc(direct, forwardProtocol, {
    send({ to, protocol, body, timeout_ms: timeoutMs }) {
      if (members.findNode(to) === undefined)
        throw new AppError("peer_unreachable", `peer ${to} is not a member`);
      return direct.request(to, protocol, Buffer.from(body), { timeoutMs });
    },
  });
  const client = createRpcClient({ transport: direct, members }, forwardProtocol);
  return overrideTransport(direct, {
    async request(to, id, bytes, options) {
      const protocol = FORWARDED.find((protocol) => protocol === id);
      const nodeId = protocol && members.findNode(to);
      if (protocol === undefined || nodeId === undefined || !liveness.isLinkBroken(nodeId))
        return direct.request(to, id, bytes, options);
      const deadline = clock.monotonic() + Math.min(options.timeoutMs, MAX_TIMEOUT_MS);
      const body = Buffer.from(bytes).toString();
      const thirds = members.others().filter((other) => other !== nodeId);
      for (const third of candidateOrder(nodeId, thirds)) {
        const timeoutMs = deadline - clock.monotonic();
        if (timeoutMs <= 0) break;
        try {
          const request = { to, protocol, body, timeout_ms: timeoutMs };
          return await client.call(third, "send", request, { ...options, timeoutMs });
        } catch (error) {
          if (!isAppError(error, "peer_unreachable")) throw error;
        }
      }
      const cause = new Error("the link is broken, and no other member passes the request on");
      throw new AppError("peer_unreachable", `node ${nodeId} does not respond`, { cause });
    },
  });
}
