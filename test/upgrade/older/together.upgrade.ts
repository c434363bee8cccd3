/** Releases before the previous one cannot mix with this one: their nodes upgrade together. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { Fleet, finished, must } from "../fleet.ts";

const ADVICE = "upgrade every node to 0.5.0 first, or stop all nodes and upgrade them together";

let fleet: Fleet;
beforeEach(async () => {
  fleet = await Fleet.make();
});
afterEach(() => fleet.remove());

it("keeps records, jobs and sandboxes when all nodes stop and upgrade together", async () => {
  const [first, second, third] = await fleet.addVoters();
  const template_id = await finished(first, await first.submit(await fleet.request("base")));
  await must(first, "PUT", "/v1/tags/stable", { template_id });
  await fleet.agree();
  for (const [index, node] of fleet.nodes.entries()) {
    await must(node, "POST", "/v1/sandboxes", { template_id, sandbox_id: `sb-${index}` });
  }
  const { snapshot_id } = await must(first, "POST", "/v1/sandboxes/sb-0/snapshots", {});
  const interrupted = await second.submit(await fleet.request("interrupted"));

  await fleet.upgradeTogether();
  await finished(third, interrupted);
  await must(second, "POST", "/v1/sandboxes/sb-0/rollback", { snapshot_id });
  for (const [index, node] of fleet.nodes.entries()) {
    expect(await third.get(`/v1/sandboxes/sb-${index}`)).toMatchObject({ status: "RUNNING" });
    await must(node, "POST", "/v1/sandboxes", { template_id: "stable" });
    expect(await node.items("/v1/cluster/refused")).toEqual([]);
    expect(node.output).not.toContain(ADVICE);
  }
  expect(fleet.complaints()).toEqual([]);
});

it("holds no feature back for a member that stays down during the upgrade", async () => {
  const [first, second, late] = await fleet.addVoters();
  await Promise.all(fleet.nodes.map((node) => node.stop()));
  await Promise.all([first, second].map((node) => fleet.restart(node, "present")));
  await expect
    .poll(() => must(first, "POST", "/v1/networks", { name: "shop" }))
    .toHaveProperty("name", "shop");

  await fleet.restart(late, "present");
  await fleet.agree();
  expect(await late.items("/v1/networks")).toMatchObject([{ name: "shop" }]);
  for (const node of fleet.nodes) expect(node.output).not.toContain(ADVICE);
  expect(fleet.complaints()).toEqual([]);
});

it("says on both sides of a mixed cluster what to do, and recovers when that is done", async () => {
  const [old, upgraded] = [await fleet.add("exec"), await fleet.add("exec")];
  const template_id = await finished(old, await old.submit(await fleet.request("before")));
  await fleet.agree();
  await fleet.restart(upgraded, "present");
  for (const node of [upgraded, old]) {
    const warnings = async () => JSON.stringify((await node.get("/v1/cluster"))["warnings"]);
    await expect.poll(warnings).toContain(ADVICE);
  }
  const startOnOld = () => upgraded.request("POST", "/v1/sandboxes", { template_id, node: "n0" });
  await expect.poll(startOnOld).toHaveProperty("body.detail", expect.stringContaining(ADVICE));

  await fleet.upgradeTogether();
  await finished(old, await old.submit(await fleet.request("after")));
});

it.each([
  ["released", "present"],
  ["present", "released"],
] as const)(
  "refuses the join of a %s node to a %s one, and says what to do",
  async (own, other) => {
    const [joining, member] = [await fleet.start("exec", own), await fleet.start("exec", other)];
    const { token } = await must(member, "POST", "/v1/cluster/join-tokens", {});
    await expect(must(joining, "POST", "/v1/cluster/join", { token })).rejects.toThrow(ADVICE);
    expect(await member.get("/v1/cluster")).toHaveProperty("members.length", 1);
  },
);
