/** Members that probe each other over a simulated network. */
import { createLiveness } from "../../../../src/gossip/members/liveness.ts";
import { hostDeps, Net } from "../../../support/fake-net-membership.ts";

export async function cluster(size: number) {
  const net = new Net();
  const nodes = Array.from({ length: size }, (_, index) => `n${index}`);
  const hosts = nodes.map((node) => {
    const deps = hostDeps(net, node, nodes);
    return { parts: deps, liveness: createLiveness(deps) };
  });
  for (const { liveness } of hosts) liveness.start();
  await net.line.run(8_000);
  const states = (node: string) =>
    hosts.filter((host) => host.parts.members.self !== node).map((h) => h.liveness.getState(node));
  return { net, hosts, states };
}
