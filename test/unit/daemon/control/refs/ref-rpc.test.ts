/** A node may have more refs than fit into one response. */
import { expect, it } from "vitest";
import { createClusterRefs } from "../../../../../src/daemon/control/refs/ref-rpc.ts";
import { AppError, type RuntimeRef } from "../../../../../src/domain/index.ts";
import { aRef } from "../../../../support/fake-http-service.ts";

type Handler = (from: string, body: Uint8Array) => Promise<Uint8Array>;

const MANY = 12_345;
const held = (node_id: string): RuntimeRef[] =>
  Array.from({ length: MANY }, (_, index) => aRef({ id: index * 2 + 1, node_id }));

/** @param change edits each request on its way to the other node */
function refsOfTwo(change: (request: Record<string, unknown>) => void) {
  const handlers = new Map<string, Handler>();
  const open = (self: string) =>
    createClusterRefs({
      refs: { active: () => held(self) },
      members: { self, nodes: () => ["a", "b"], findPeer: (id: string) => id },
      nodes: {},
      assertReplica: () => undefined,
      transport: {
        handle: (_protocol: string, handler: Handler) => handlers.set(self, handler),
        request: (to: string, _protocol: string, body: Uint8Array) => {
          const request = JSON.parse(Buffer.from(body).toString()) as Record<string, unknown>;
          change(request);
          const handler = handlers.get(to);
          if (handler === undefined) throw new AppError("peer_unreachable");
          return handler(self, Buffer.from(JSON.stringify(request)));
        },
      },
    } as unknown as Parameters<typeof createClusterRefs>[0]);
  open("b");
  return open("a");
}

it("lists all refs of all nodes", async () => {
  const found = await refsOfTwo(() => undefined).find({ templateId: "tpl-1" });
  expect(found).toEqual({ refs: [...held("a"), ...held("b")], count: 2 * MANY, unanswered: [] });
});

it("lists what a node of an earlier release gives, once", async () => {
  const old = refsOfTwo((request) => Reflect.deleteProperty(request, "after"));
  const { refs, count } = await old.find({ templateId: "tpl-1" });
  expect(refs).toEqual([...held("a"), ...held("b").slice(0, 5_000)]);
  expect(count).toBe(2 * MANY);
});
