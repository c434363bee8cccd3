/** Nodes of the previous release and of this release admit each other by a cluster secret. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { launch, newSecret, writeSecret } from "../../support/secret-site.ts";
import { Fleet } from "../fleet.ts";

it.each([
  ["released", "present"],
  ["present", "released"],
] as const)("a %s node joins through a %s member", async (own, other) => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const [member] = await fleet.addVoters();
  await fleet.restart(member, other);
  const newcomer = await fleet.start("exec", own);
  const peers = String((await member.get("/v1/cluster"))["addresses"]);
  const file = await writeSecret(join(fleet.dir, "secret"), newSecret());
  for (const node of [member, newcomer]) {
    await node.stop();
    await launch(node, ["--cluster-secret-file", file, "--peers", peers]);
  }
  await fleet.agree();
  expect(await member.get("/v1/cluster")).toHaveProperty("members.length", 4);
  expect(fleet.complaints()).toEqual([]);
});
