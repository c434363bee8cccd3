/** A member without a response makes a search fail only for the sandboxes that it may have. */
import { expect, it } from "vitest";
import { locateSandbox } from "../../../../../../src/daemon/control/sandboxes/cluster/locate.ts";
import { newSandboxId, toErrorCode } from "../../../../../../src/domain/index.ts";
import { realRandom } from "../../../../../support/http-app.ts";
import { InventoryNet } from "../../../../../support/inventory-net.ts";

function locateAtA(net: InventoryNet, reference: string): Promise<string> {
  const deps = {
    nodes: { self: "a" },
    sandboxes: { find: () => undefined },
    sandboxRpc: net.node("a").rpc,
  };
  return locateSandbox(deps, reference).then(({ nodeId }) => nodeId, toErrorCode);
}

it("trusts the inventory of a member that does not respond", async () => {
  const net = await InventoryNet.make("a", "b", "c");
  await net.node("c").start({ sandbox_id: "one", name: "web" });
  await net.gossip();
  net.cut("c", "a", "b");
  for (const reference of ["one", "web", "web@c"])
    expect(await locateAtA(net, reference)).toBe("peer_unreachable");
  for (const reference of ["other", "other@c", "web@b", newSandboxId(realRandom, "b")])
    expect(await locateAtA(net, reference)).toBe("sandbox_not_found");
});

it("counts a claim that only a third member has seen", async () => {
  const net = await InventoryNet.make("a", "b", "c");
  net.cut("c", "a");
  await net.node("c").start({ sandbox_id: "one", name: "web" });
  expect(await locateAtA(net, "web")).toBe("peer_unreachable");
});

it("tells a generated id whose fact is missing from the id of a deleted sandbox", async () => {
  const net = await InventoryNet.make("a", "c");
  const [deleted, unreported] = [newSandboxId(realRandom, "c"), newSandboxId(realRandom, "c")];
  net.node("c").put({ sandbox_id: deleted });
  net.node("c").remove(deleted);
  await net.gossip();
  net.node("c").put({ sandbox_id: unreported });
  net.cut("c", "a");
  expect(await locateAtA(net, deleted)).toBe("sandbox_not_found");
  expect(await locateAtA(net, unreported)).toBe("peer_unreachable");
});
