/** Starts a sandbox through the API of a member whose release has no scheduler. */
import { json } from "node:stream/consumers";
import { z } from "zod";
import { AppError, isErrorCode, sandboxSchema, type Tracer } from "../../../domain/index.ts";
import type { StartOnNode } from "../../control/scheduler/scheduler-rpc.ts";
import type { SandboxRelay } from "../kit/ports.ts";
import { connectionLost, requestMember, type OutgoingRequest } from "./client.ts";

const problemSchema = z.object({ code: z.string(), detail: z.string() });

/** Not peer_unreachable: the sandbox may have been started, so no other node must be tried. */
const LOST_RESPONSE = "wire_invalid";

export const createLegacyStart =
  (relay: Pick<SandboxRelay, "connect">, self: string, tracer: Tracer | undefined): StartOnNode =>
  async (nodeId, request, { actor, caller, signal }, { withTokens }) => {
    const traceparent = tracer?.current();
    const send = async (outgoing: OutgoingRequest) => {
      const response = await requestMember(relay, nodeId, {
        ...outgoing,
        headers: { "content-type": "application/json", ...(traceparent && { traceparent }) },
        // Work without a caller is the daemon's own.
        onBehalfOf: { caller: caller ?? { actor, role: "admin" }, from: self, via: self },
        signal,
        lostResponseCode: LOST_RESPONSE,
      });
      const body: unknown = await json(response).catch((cause: unknown) => {
        throw connectionLost(nodeId, LOST_RESPONSE, cause);
      });
      const sandbox = sandboxSchema.safeParse(body);
      if (sandbox.success) return sandbox.data;
      const { code = "", detail } = problemSchema.safeParse(body).data ?? {};
      throw new AppError(isErrorCode(code) ? code : LOST_RESPONSE, detail);
    };
    const path = "/v1/sandboxes";
    const sandbox = await send({ method: "POST", path, body: JSON.stringify(request) });
    if (withTokens !== true) return sandbox;
    return send({ method: "GET", path: `${path}/${sandbox.sandbox_id}` }).catch(
      (cause: unknown) => {
        const text = `node ${nodeId} has started ${sandbox.sandbox_id}, but did not send its tokens`;
        throw new AppError(LOST_RESPONSE, text, { cause });
      },
    );
  };
