import { expect, test, vi } from "vitest";
import { z } from "zod";
import { defineProtocol } from "../../../../../src/daemon/control/rpc/protocol.ts";
import { createRpcClient, type RpcDeps } from "../../../../../src/daemon/control/rpc/rpc.ts";
import { AppError, errorText } from "../../../../../src/domain/index.ts";
import { encodeJson, type Transport } from "../../../../../src/gossip/index.ts";

const response = z.object({ count: z.number().default(0) });
const protocol = defineProtocol({
  id: "ask",
  subject: "the request",
  methods: {
    quick: { request: z.object({}), response },
    slow: { request: z.object({}), response, timeoutMs: 60_000 },
  },
});

const depsWith = (transport: Partial<Transport>) =>
  ({
    members: {
      self: "host-1",
      findPeer: (id: string) => (id === "host-2" ? "12D3KooW" : undefined),
    },
    transport,
  }) as RpcDeps;

test("an error names an unreachable member by its node id, not by its peer id", async () => {
  const cause = new Error("connect ECONNREFUSED 10.0.0.2:7331");
  const failure = new AppError("peer_unreachable", "peer 12D3KooW cannot be reached", { cause });
  const client = createRpcClient(depsWith({ request: () => Promise.reject(failure) }), protocol);
  const error = await client.call("host-2", "quick", {}).catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: "peer_unreachable" });
  expect(errorText(error)).toBe("host-2 cannot be reached: connect ECONNREFUSED 10.0.0.2:7331");
  await expect(client.call("host-3", "quick", {})).rejects.toThrow("host-3 is not a member");
});

test("an invalid response is refused, and kept for the operator", async () => {
  const bytes = encodeJson({ count: "many" });
  const refuse = vi.fn();
  const client = createRpcClient(depsWith({ request: async () => bytes, refuse }), protocol);
  await expect(client.call("host-2", "quick", {})).rejects.toMatchObject({ code: "wire_invalid" });
  expect(refuse).toHaveBeenCalledWith("12D3KooW", "ask", bytes, expect.any(AppError));
});

test("the time limit is the call's, else the method's, else three seconds", async () => {
  const request = vi.fn<Transport["request"]>(async () => encodeJson({}));
  const client = createRpcClient(depsWith({ request }), protocol);
  await client.call("host-2", "slow", {}, { timeoutMs: 10 });
  await client.call("host-2", "slow", {});
  await client.call("host-2", "quick", {});
  expect(request.mock.calls.map((call) => call[3].timeoutMs)).toEqual([10, 60_000, 3_000]);
});

test("a call to this node uses no transport, and gets the defaults of the response", async () => {
  const local = { quick: () => ({}), slow: () => ({ count: 2 }) };
  const client = createRpcClient(depsWith({}), protocol, local);
  expect(await client.call("host-1", "quick", {})).toEqual({ count: 0 });
  expect(await client.call("host-1", "slow", {})).toEqual({ count: 2 });
});
