/** Uses features that b0686d1 lacks, in a cluster that still has nodes of that release. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { startReceiver } from "../../support/webhook-receiver.ts";
import { Fleet, finished, must } from "../fleet.ts";

it("keeps new features from harming old nodes, and refuses a harmful downgrade", async () => {
  const [fleet, receiver] = await Promise.all([Fleet.make(), startReceiver()]);
  onTestFinished(() => fleet.remove().finally(() => receiver.close()));
  const [first, second, last] = await fleet.addVoters();
  const base = await finished(first, await first.submit(await fleet.request("base")));
  await fleet.agree();
  const change = async (node: TestDaemon) => {
    await fleet.restart(node, "present");
    await fleet.agree();
  };
  const build = { stages: [{ template: base, steps: [] }] };
  for (const [step, node] of [first, second].entries()) {
    await change(node);
    expect((await node.request("POST", "/v1/templates/build", build)).body).toMatchObject({
      code: "upgrade_incomplete",
      nodes: ["n1", "n2"].slice(step),
    });
    expect((await node.request("POST", "/e2b/v3/templates", { name: "e2b" })).status).toBe(409);
    const hook = `hook-${step}`;
    await must(node, "POST", "/v1/webhooks", { name: hook, url: `${receiver.url}/${hook}` });
    const id = await finished(node, await node.submit(await fleet.request(`any-${step}`, {})));
    await expect
      .poll(() => receiver.requests.map(({ path, event }) => `${path} ${event.subject}`))
      .toContain(`/${hook} ${id}`);
    const backup = join(fleet.dir, `backup-${step}`);
    expect(await node.cli(["backup", backup])).toMatchObject({ code: 0 });
    const sandbox = { template_id: base, name: `named-${step}`, timeout_s: 3_600, env: { A: "b" } };
    await must(node, "POST", "/v1/sandboxes", sandbox);
    for (const path of ["/v1/audit", "/v1/volumes", "/e2b/sandboxes", "/cube/template"]) {
      await node.get(path);
    }
    expect(await node.cli(["token", "create", "--role", "read"])).toMatchObject({ code: 0 });
    await must(last, "PUT", `/v1/tags/beside-token-${step}`, { template_id: base });
    expect(await node.cli(["token", "reset"])).toMatchObject({ code: 0 });
    await fleet.agree();
    const path = `/v1/templates/${id}/request`;
    expect((await last.get(path))["containers"]).toEqual((await node.get(path))["containers"]);
  }

  await first.cli(["token", "create", "--role", "read"]);
  await first.kill();
  await expect(fleet.restart(first, "released")).rejects.toThrow();
  await first.says("1 with access tokens: install the newer release again");
  expect(await first.exited).toBe(78);
  await fleet.restart(first, "present");
  await expect.poll(() => first.cli(["token", "reset"])).toMatchObject({ code: 0 });
  await fleet.agree();
  await fleet.restart(first, "released");
  await fleet.agree();

  for (const node of [first, last]) await change(node);
  await must(first, "POST", "/v1/templates/build", build);
  await fleet.agree();
  await expect(fleet.restart(last, "released")).rejects.toThrow();
  await last.says("1 with jobs of builds from steps");
  await change(last);
  expect(fleet.complaints()).toEqual([]);
});
