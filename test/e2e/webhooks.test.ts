/** Webhooks of one real daemon, as an operator and a receiver see them. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { createSecret, verify } from "../support/webhook-receiver.ts";
import {
  all,
  another,
  base,
  build,
  daemon,
  dir,
  info,
  must,
  PATH,
  readText,
  secret,
  useWebhookNode,
} from "./setup/webhook-node.ts";

const run = (sandbox_id: string) =>
  must("POST", "/v1/sandboxes", { template_id: base, sandbox_id, env: { A: "private-value" } });

useWebhookNode();

describe("a webhook", () => {
  it("receives the lifecycle events of a template that match its filters", async () => {
    const some = await another("some", { events: ["template.deleted", "snapshot.*"] });
    const id = await build();
    await must("PUT", `/v1/templates/${id}/labels`, { labels: { team: "a" } });
    await must("DELETE", `/v1/templates/${id}`);
    expect(await all.until(id, "template.deleted")).toEqual(
      ["created", "ready", "build_succeeded", "updated", "deleted"].map((one) => `template.${one}`),
    );
    expect(await some.until(id, "template.deleted")).toEqual(["template.deleted"]);
    const data = { template_id: id, status: "DELETED", labels: { team: "a" } };
    expect(some.taken(id)).toMatchObject([{ sequence: 5, data }]);
    expect(all.taken(base)).toEqual([]);
  });

  it("hears of a build that fails before there is a template", async () => {
    const id = await build({ source_image_ref: `oci:${join(dir, "image")}:missing` });
    await all.until(id, "template.build_failed");
    expect(all.taken(id).at(-1)?.data).toMatchObject({ error_code: "image_not_found" });
  });

  it("receives the lifecycle events of a sandbox and its snapshot", async () => {
    await run("sb-one");
    const { snapshot_id } = await must("POST", "/v1/sandboxes/sb-one/snapshots", {});
    await must("POST", "/v1/sandboxes/sb-one/rollback", { snapshot_id });
    await must("DELETE", "/v1/sandboxes/sb-one");
    await must("DELETE", `/v1/snapshots/${String(snapshot_id)}`);
    expect(await all.until("sb-one", "sandbox.deleted")).toEqual([
      "sandbox.started",
      "sandbox.rolled_back",
      "sandbox.deleted",
    ]);
    expect(all.taken("sb-one").at(-1)?.data).toMatchObject({
      snapshot_id,
      end: { reason: "killed" },
    });
    expect(await all.until(String(snapshot_id), "snapshot.deleted")).toEqual([
      "snapshot.created",
      "snapshot.ready",
      "snapshot.deleted",
    ]);
  });

  it("keeps refused events through a kill, while other subjects and webhooks go on", async () => {
    const held = await build();
    const picky = await another("picky");
    picky.respond = ({ subject }, response) => {
      response.setHeader("retry-after", "3000");
      return ["sb-held", held].includes(subject) ? 503 : 200;
    };
    await run("sb-held");
    await must("DELETE", "/v1/sandboxes/sb-held");
    await must("PUT", `/v1/templates/${held}/labels`, { labels: { held: "yes" } });
    await run("sb-free");
    await picky.until("sb-free", "sandbox.started");
    await all.until("sb-held", "sandbox.deleted");
    await expect.poll(() => info("picky")).toMatchObject({ pending: 3, failing: 2 });
    const { at = "", next_attempt_at = "" } = (await info("picky")).failures[0] ?? {};
    expect(Date.parse(next_attempt_at) - Date.parse(at)).toBe(3_000_000);
    expect(await readText("/metrics")).toContain('pending_events{webhook="picky",scope="node"} 2');

    await must("DELETE", "/v1/sandboxes/sb-free");
    await daemon.kill();
    await daemon.start();
    await picky.until("sb-free", "sandbox.deleted");
    const { stdout } = await daemon.cli(["webhook", "list"]);
    expect(stdout).toMatch(/picky .* FAILING .* the receiver responded with 503/);
    picky.respond = () => 200;
    await daemon.cli(["webhook", "retry", "picky"]);
    expect(await picky.until("sb-held", "sandbox.deleted")).toEqual([
      "sandbox.started",
      "sandbox.deleted",
    ]);
    await picky.until(held, "template.updated");
    const bodies = (status: number) =>
      picky.requests.filter((one) => one.status === status).map(({ body }) => body);
    expect(bodies(503)).toHaveLength(2);
    expect(bodies(200)).toEqual(expect.arrayContaining(bodies(503)));
  });

  it("signs with both secrets after a new one was set", async () => {
    await writeFile(join(dir, "secret"), `\ufeff${createSecret(1)}\r\n`);
    await daemon.cli(["webhook", "update", "all", "--secret-file", join(dir, "secret")]);
    const { event_id } = await must("POST", "/v1/webhooks/all/test");
    const sent = all.requests.find(({ event }) => event.id === event_id)!;
    for (const one of [secret, createSecret(1)]) expect(verify(one, sent)).toEqual(sent.event);
    expect(() => verify(createSecret(2), sent)).toThrow();
    expect(sent).toMatchObject({ path: PATH, headers: { "webhook-id": event_id } });
  });

  it.each([
    [{ name: "all" }, "there is a webhook all already"],
    [{ url: "ftp://127.0.0.1:0/" }, "must be an address such as"],
    [{ url: "http://me:private-word@127.0.0.1:0/" }, "must not have a user or password"],
    [{ events: ["template.redy"] }, "did you mean template.ready?"],
    [{ secret: "private-word" }, "must be whsec_"],
  ])("is refused with %j", async (wrong, message) => {
    const { body } = await daemon.request("POST", "/v1/webhooks", {
      name: "x",
      url: all.url,
      ...wrong,
    });
    expect(JSON.stringify(body)).toContain(message);
    expect(JSON.stringify(body)).not.toContain("private-");
  });

  it("is audited, and has no secret in events, responses or the log", async () => {
    await must("POST", "/v1/webhooks/all/test");
    const rows = await daemon.items("/v1/audit?subject=all");
    expect(rows.map(({ action }) => action)).toEqual(
      expect.arrayContaining(["POST /v1/webhooks", "POST /v1/webhooks/{name}/test"]),
    );
    const paths = ["/v1/webhooks", "/v1/webhooks/all", "/v1/audit", "/v1/cluster", "/metrics"];
    const view = [daemon.output, ...(await Promise.all(paths.map(readText)))].join();
    expect(view).not.toContain(secret.slice(6));
    expect(view).not.toContain("private-");
    for (const sent of all.requests) {
      expect(verify(secret, sent)).toEqual(sent.event);
      expect(sent.body).not.toMatch(/private-|token/);
    }
  });

  it("is for admins only", async () => {
    const { token } = await must("POST", "/v1/tokens", { role: "write" });
    onTestFinished(async () => {
      await daemon.cli(["token", "reset"]);
    });
    const headers = { authorization: `Bearer ${String(token)}` };
    const listed = await daemon.fetch(daemon.url, "/v1/webhooks", { headers });
    const tested = await daemon.fetch(daemon.url, "/v1/webhooks/all/test", {
      method: "POST",
      headers,
    });
    expect([listed.status, tested.status]).toEqual([403, 403]);
  });
});
