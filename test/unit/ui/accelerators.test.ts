import { expect, test } from "vitest";
import { CONFIGURED_EMULATION, type NodeFact } from "../../../src/domain/index.ts";
import { nodesPage } from "../../../src/ui/pages/nodes.ts";
import { aNode } from "../../support/fake-http-service.ts";
import { takeListPage } from "../../../src/ui/models/paging.ts";

const node = (node_id: string, accelerator: string, kvm_diagnosis?: NodeFact["kvm_diagnosis"]) => ({
  ...aNode(),
  node_id,
  driver: "qemu",
  versions_extra: { accelerator },
  kvm_diagnosis,
});
const readPage = async (...nodes: NodeFact[]) =>
  String(
    await nodesPage(
      nodes,
      takeListPage(nodes, "/ui/nodes", () => []),
      0,
    ),
  )
    .replaceAll(/<[^>]*>/g, "")
    .replaceAll(/\s+/g, " ");

test("the page names each member that emulates, with the diagnosis that it has published", async () => {
  const text = await readPage(
    node("a", "kvm"),
    node("b", "tcg", CONFIGURED_EMULATION),
    node("c", "tcg", { cause: "<no> device", remedy: "run `modprobe`" }),
    node("d", "tcg", CONFIGURED_EMULATION),
    node("older", "tcg"),
  );
  expect(text).toContain("b, d use emulation, because the configuration has");
  expect(text).toContain("c uses emulation, because &lt;no&gt; device. For KVM, run modprobe.");
  expect(text).toContain("older uses emulation.");
  expect(text).toMatch(/a qemu KVM .* b qemu emulation/);
});

test("a cluster with KVM gets no notice", async () => {
  expect(await readPage(node("a", "kvm"))).not.toMatch(/emulat/i);
});
