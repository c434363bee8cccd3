import { expect, it } from "vitest";
import { orderNodes } from "../../../../../../src/daemon/control/ownership/moves/choose-target.ts";
import { aNode } from "../../../../../support/fake-http-service.ts";

type Arguments = Parameters<typeof orderNodes>;

it("orders a move's targets by KVM first, and then by their replicas and loads", async () => {
  const nodes = ["tcg-idle", "kvm-silent", "kvm-busy", "kvm-idle"].map((node_id) =>
    aNode({ node_id, versions_extra: { accelerator: node_id.slice(0, 3) } }),
  );
  const deps = {
    nodes: { get: (id: string) => nodes.find(({ node_id }) => node_id === id) },
    catalog: { get: (id: string) => ({ value: { status: id === "tcg-idle" ? "READY" : "" } }) },
    async fetchLoad(id: string) {
      if (id === "kvm-silent") throw new Error("no response");
      const memory = { memory_bytes: 2, free_bytes: 2, needed_bytes: 1 };
      return {
        cpu_count: 8,
        busy_cpus: id === "kvm-busy" ? 30 : 0,
        vcpus: 0,
        starting: 0,
        ...memory,
      };
    },
  } as unknown as Arguments[0];
  const info = { sandbox_id: "work", template_id: "tpl-1", created_at: "" };
  const subject = { sandbox: { info }, volumes: [] } as unknown as Arguments[1];
  expect(await orderNodes(deps, subject, nodes)).toEqual([
    ...["kvm-idle", "kvm-busy", "kvm-silent", "tcg-idle"],
  ]);
});
