/** The previous release ignores a project's policy, so it must never run that project's guests unnoticed. */
import { expect, it, onTestFinished } from "vitest";
import { Customer } from "../../support/projects.ts";
import { Fleet, finished, must } from "../fleet.ts";

it("refuses a policy beside an old member, and an old member beside a policy", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const [first, second, last] = await fleet.addVoters("rootfs");
  const template_id = await finished(first, await first.submit(await fleet.request("policy")));
  const [path, policy] = ["/v1/projects/acme", { network: { deny_out: ["192.0.2.0/24"] } }];
  await must(first, "POST", "/v1/projects", { name: "acme" });
  for (const node of [first, second]) await fleet.restart(node, "present");
  await fleet.agree();
  expect((await first.request("PUT", path, policy)).body).toMatchObject({
    code: "upgrade_incomplete",
    nodes: ["n2"],
  });
  expect((await last.request("PUT", path, policy)).body).toMatchObject({ code: "invalid_request" });
  await fleet.restart(last, "present");
  await fleet.agree();
  await must(first, "PUT", path, policy);

  await fleet.restart(last, "released");
  await fleet.agree();
  await must(last, "PUT", path, { max_sandboxes: 5 });
  await fleet.agree();
  expect(await first.get(path)).toMatchObject({ ...policy, max_sandboxes: 5 });
  expect((await first.cli(["doctor"])).stdout).toMatch(/node n2 runs a release that ignores/);
  await expect(fleet.add("rootfs")).rejects.toThrow(/ignores the policies/);
  const customer = await (await Customer.operator(first)).issue({ role: "write", project: "acme" });
  expect(await customer.code("POST", "/v1/sandboxes", { template_id, node: "n2" })).toBe(
    "upgrade_incomplete",
  );
});
