/** Sends each kind of request between members in both directions between the two releases. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { startReceiver } from "../../support/webhook-receiver.ts";
import { Fleet, finished, must } from "../fleet.ts";

async function succeeds(node: TestDaemon, ...args: string[]): Promise<string> {
  const result = await node.cli(args);
  expect(result, args.join(" ")).toMatchObject({ code: 0 });
  return result.stdout;
}

/** Uses CubeAPI and its idle timeouts, for a template that only the other version has. */
async function useCubeApi(entry: TestDaemon, templateID: string): Promise<void> {
  const { sandboxID } = await must(entry, "POST", "/cubeapi/sandboxes", {
    templateID,
    timeout: 600,
  });
  const path = `/cubeapi/sandboxes/${String(sandboxID)}`;
  await must(entry, "POST", `${path}/timeout`, { timeout: 900 });
  await must(entry, "POST", `${path}/timeout`, { timeout: -1 });
  expect(await must(entry, "POST", `${path}/connect`, {})).toHaveProperty("envdAccessToken");
  expect((await entry.request("POST", `${path}/resume`, {})).status).toBe(409);
  const info = await entry.get(path);
  expect([info["state"], info["endAt"]]).toEqual(["running", undefined]);
  await must(entry, "DELETE", path);
}

it("serves requests about nodes of the other version", async () => {
  const [fleet, receiver] = await Promise.all([Fleet.make(), startReceiver()]);
  onTestFinished(() => fleet.remove().finally(() => receiver.close()));
  const [old, upgraded] = await fleet.addVoters();
  await must(old, "POST", "/v1/webhooks", { name: "ci", url: receiver.url });
  await fleet.restart(upgraded, "present");
  await fleet.agree();
  const { version } = await old.get("/v1/nodes/n0");
  expect(await old.get("/v1/nodes/n1")).not.toMatchObject({ version });

  const directions = [
    [old, upgraded, "n1"],
    [upgraded, old, "n0"],
  ] as const;
  /** By node. */
  const templates = new Map<string, string>();
  for (const [entry, owner, node_id] of directions) {
    const request = { ...(await fleet.request(node_id)), distribution_scope: [node_id] };
    const job = await entry.submit(request);
    const template_id = await finished(entry, job);
    templates.set(node_id, template_id);
    await receiver.until(template_id, "template.build_succeeded");
    await fleet.agree();
    expect(await entry.log(job.job_id)).toEqual(await owner.log(job.job_id));

    const sandbox_id = `sb-${node_id}`;
    const path = `/v1/sandboxes/${sandbox_id}`;
    await must(owner, "POST", "/v1/sandboxes", { template_id, sandbox_id });
    expect(await entry.get(path)).toMatchObject({ node_id, status: "RUNNING" });
    expect(await entry.items("/v1/sandboxes?cluster=true")).toMatchObject([{ sandbox_id }]);
    if (entry === upgraded) {
      const twice = { template_id: templates.get("n1"), sandbox_id };
      const { body } = await entry.request("POST", "/v1/sandboxes", twice);
      expect(body).toMatchObject({ code: "sandbox_already_exists", node_id });
    }
    expect(await must(entry, "PUT", `${path}/timeout`, { timeout_s: 3_600 })).toHaveProperty(
      "end_at",
    );
    expect((await entry.request("DELETE", `/v1/templates/${template_id}`)).status).toBe(409);
    const { snapshot_id } = await must(entry, "POST", `${path}/snapshots`, {});
    await must(entry, "POST", `${path}/rollback`, { snapshot_id });
    await succeeds(entry, "tpl", "export", template_id, "-o", join(fleet.dir, `${node_id}.bundle`));

    for (const list of ["audit", "webhooks", "volumes"]) {
      expect((await entry.get(`/v1/${list}`))["unanswered"] ?? [], list).toEqual([]);
    }
    expect(await succeeds(entry, "audit", "verify")).toMatch(/(INTACT[^]*){3}/);
    await succeeds(entry, "storage", "--refresh");
    await must(entry, "POST", "/v1/compat/rescan", { all_nodes: true });

    const backup = join(fleet.dir, `${node_id}.backup`);
    // The previous release exports no sandboxes, and does not know the option.
    const parts = entry === upgraded ? ["--artifacts", "--no-sandboxes"] : ["--artifacts"];
    await succeeds(entry, "backup", backup, ...parts);
    for (const node of [old, upgraded]) await succeeds(node, "restore", backup, "--check");
    await must(entry, "DELETE", path);
    await receiver.until(sandbox_id, "sandbox.deleted");

    // Only the other version has the template, so the start has to cross over.
    const started = await must(entry, "POST", "/e2b/sandboxes", { templateID: template_id });
    expect(started).toMatchObject({ clientID: node_id, envdAccessToken: expect.any(String) });
    if (owner === old) {
      const { stderr } = await entry.cli(["cluster", "remove", node_id]);
      expect(stderr).toContain(`n0 has 1 sandbox: sandbox ${String(started["sandboxID"])}`);
      const placed = await must(entry, "POST", "/v1/sandboxes", { template_id, name: "far" });
      expect(placed).toMatchObject({ node_id, name: "far" });
      await must(entry, "DELETE", "/v1/sandboxes/far");
    }
    await useCubeApi(entry, template_id);
    await must(entry, "POST", "/v1/networks", { name: node_id });
    await must(entry, "POST", "/v1/secrets", {
      name: node_id,
      value: "a test value",
      hosts: ["api.example.test"],
    });
    await fleet.agree();
    for (const list of ["networks", "secrets"])
      await must(owner, "DELETE", `/v1/${list}/${node_id}`);
    await must(entry, "DELETE", `/e2b/sandboxes/${String(started["sandboxID"])}`);
  }

  await must(upgraded, "POST", "/v1/sandboxes", { template_id: templates.get("n1"), name: "kept" });
  const labels = { long: "x".repeat(4_097) };
  for (const [path, body] of Object.entries({
    sandboxes: { template_id: templates.get("n1"), labels },
    "sandboxes/kept/fork": { labels },
    "templates/build": { stages: [{ image: "scratch", steps: [] }], image_changes: { labels } },
  })) {
    await expect(must(upgraded, "POST", `/v1/${path}`, body)).rejects.toThrow(
      "the label long, with more than 4096 characters, needs 0.6.0: upgrade n0",
    );
  }
  await fleet.agree();
  await must(upgraded, "POST", "/v1/projects", { name: "acme" });
  await succeeds(upgraded, "token", "create", "--role", "read");
  await expect.poll(async () => (await old.request("GET", "/v1/tags")).status).toBe(401);
  expect((await upgraded.request("GET", "/v1/tags")).status).toBe(401);
  await expect.poll(() => upgraded.cli(["token", "reset"])).toMatchObject({ code: 0 });
  for (const node of fleet.nodes) {
    await expect.poll(async () => (await node.request("GET", "/v1/tags")).status).toBe(200);
  }
  await fleet.agree();
  expect(await upgraded.items("/v1/projects")).toMatchObject([{ name: "acme" }]);
  expect(await old.get("/v1/sandboxes/kept")).toMatchObject({ node_id: "n1" });
  for (const node of fleet.nodes) expect(await node.items("/v1/cluster/refused")).toEqual([]);
  expect(fleet.complaints()).toEqual([]);
});
