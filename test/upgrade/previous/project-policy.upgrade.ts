/** A project's policy and suspension bind the nodes of both releases, whichever node has stored them. */
import { expect, it, onTestFinished } from "vitest";
import { Customer } from "../../support/projects.ts";
import { Fleet, must } from "../fleet.ts";

it("applies a policy and a suspension on nodes of the other release", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const [old, upgraded] = await fleet.addVoters("rootfs");
  await fleet.restart(upgraded, "present");
  await fleet.agree();
  for (const name of ["acme", "zeta"]) await must(old, "POST", "/v1/projects", { name });
  const operator = await Customer.operator(old);
  fleet.token = operator.token;
  const policy = { network: { deny_out: ["192.0.2.0/24"] } };
  for (const [entry, other, project] of [
    [old, upgraded, "acme"],
    [upgraded, old, "zeta"],
  ] as const) {
    const admin = await operator.at(entry);
    const customer = await (await admin.issue({ role: "write", project })).at(other);
    await admin.json("PUT", `/v1/projects/${project}`, policy);
    await expect.poll(() => customer.json("GET", `/v1/projects/${project}`)).toMatchObject(policy);
    expect(await entry.cli(["project", "suspend", project])).toMatchObject({ code: 0 });
    expect(await customer.code("GET", "/v1/sandboxes")).toBe("project_suspended");
  }
  expect(fleet.complaints()).toEqual([]);
});
