/** A node may have more refs than fit into one response. */
import { expect, it } from "vitest";
import { createClusterRefs } from "../../../../../src/daemon/control/refs/ref-rpc.ts";
import { AppError, type RuntimeRef } from "../../../../../src/domain/index.ts";
import { aRef } from "../../../../support/fake-http-service.ts";

type Handler = (from: string, body: Uint8Array) => Promise<Uint8Array>;

const MANY = 12_345;
const held = (node_id: string): RuntimeRef[] =>
  Array.from({ length: MANY }, (_, index) => aRef({ id: index * 2 + 1, node_id }));

function refsOfTwo() {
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
          const handler = handlers.get(to);
          if (handler === undefined) throw new AppError("peer_unreachable");
          return handler(self, body);
        },
      },
    } as unknown as Parameters<typeof createClusterRefs>[0]);
  open("b");
  return open("a");
}

it("lists all refs of all nodes", async () => {
  const found = await refsOfTwo().find({ templateId: "tpl-1" });
  expect(found).toEqual({ refs: [...held("a"), ...held("b")], count: 2 * MANY, unanswered: [] });
});

it("lists only the first refs if there is a limit, and counts all", async () => {
  const found = await refsOfTwo().find({ templateId: "tpl-1" }, 20);
  expect(found).toEqual({ refs: held("a").slice(0, 20), count: 2 * MANY, unanswered: [] });
});
