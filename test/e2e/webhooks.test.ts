/** Webhooks of one real daemon, as an operator and a receiver see them. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import type { WebhookInfo } from "../../src/domain/index.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { referenceDriver } from "../support/exec-driver.ts";
import { longTest } from "../support/long.ts";
import {
  createSecret,
  startReceiver,
  tinyTemplate,
  verify,
  type Receiver,
} from "../support/webhook-receiver.ts";

const P2P = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
const PATH = "/in/private-path?key=private-query";
let dir: string;
let daemon: TestDaemon;
let all: Receiver;
let secret: string;
let request: Row;
/** A template that is older than every webhook. */
let base: string;

const build = async (more: Row = {}) =>
  (await daemon.ended((await daemon.submit({ ...request, ...more })).job_id)).template_id;
const info = async (name: string) => (await daemon.get(`/v1/webhooks/${name}`)) as WebhookInfo;
const readText = async (path: string) => (await daemon.fetch(daemon.url, path)).text();

async function must(method: string, path: string, body?: Row): Promise<Row> {
  const response = await daemon.request(method, path, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  return response.body;
}
const run = (sandbox_id: string) =>
  must("POST", "/v1/sandboxes", { template_id: base, sandbox_id, env: { A: "private-value" } });

/** Creates a webhook with a receiver of its own, for one test. */
async function another(name: string, settings: Row = {}): Promise<Receiver> {
  const receiver = await startReceiver();
  await must("POST", "/v1/webhooks", { name, url: receiver.url + PATH, ...settings });
  onTestFinished(async () => {
    receiver.close();
    await must("DELETE", `/v1/webhooks/${name}`);
  });
  return receiver;
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-hooks-"));
  const envs = [{ key: "B", value: "private-value" }];
  request = { ...(await tinyTemplate(dir)), container_overrides: { envs } };
  all = await startReceiver();
  const flags = [...P2P, "--exec-driver", await referenceDriver(dir), "--log-level", "debug"];
  daemon = await TestDaemon.make("exec", flags);
  await daemon.start();
  base = await build();
  const made = await daemon.cli(["webhook", "create", "all", all.url + PATH]);
  expect(made.stderr).toContain(`all sends all events to ${all.url}\n`);
  secret = made.stdout.trim();
});
afterAll(async () => {
  await daemon.remove();
  all.close();
  await rm(dir, { recursive: true, force: true });
});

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
    const picky = await another("picky");
    picky.respond = ({ subject }, response) => {
      response.setHeader("retry-after", "3000");
      return ["sb-held", base].includes(subject) ? 503 : 200;
    };
    await run("sb-held");
    await must("DELETE", "/v1/sandboxes/sb-held");
    await must("PUT", `/v1/templates/${base}/labels`, { labels: { held: "yes" } });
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
    await picky.until(base, "template.updated");
    const bodies = (status: number) =>
      picky.requests.filter((one) => one.status === status).map(({ body }) => body);
    expect(bodies(503)).toHaveLength(2);
    expect(bodies(200)).toEqual(expect.arrayContaining(bodies(503)));
  });

  longTest("drops an event after its attempts, and says so", async () => {
    const broken = await another("broken", { attempts: 2 });
    broken.respond = () => 500;
    await must("PUT", `/v1/templates/${base}/labels`, { labels: { lost: "yes" } });
    await waitFor("the drop", async () => (await info("broken")).dropped === 1);
    const { stdout } = await daemon.cli(["webhook", "info", "broken"]);
    expect(stdout).toMatch(/template.updated .* 2 +DROPPED +the receiver responded with 500/);
    expect(await readText("/metrics")).toContain(
      'dropped_total{webhook="broken",reason="attempts"} 1',
    );
    expect(await daemon.cli(["webhook", "test", "broken"])).toMatchObject({
      code: 1,
      stderr: "error: the test event was not delivered: the receiver responded with 500\n",
    });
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

  longTest("comes back from a backup, with its secret", async () => {
    const file = join(dir, "backup.tar");
    await expect.poll(() => info("all")).toMatchObject({ pending: 0 });
    expect(await daemon.cli(["backup", file])).toMatchObject({ code: 0 });
    const fresh = await TestDaemon.make("rootfs", P2P);
    onTestFinished(() => fresh.remove());
    await fresh.start();
    all.requests.length = 0;
    const { stderr } = await fresh.cli(["restore", file]);
    expect(stderr).toContain(
      `the webhook all is restored: this cluster sends events to ${all.url}`,
    );
    expect(await all.until(base, "template.build_succeeded")).toEqual([
      "template.updated",
      "template.ready",
      "template.build_succeeded",
    ]);
    for (const sent of all.requests) expect(verify(secret, sent)).toEqual(sent.event);
  });

  it("is for admins only", async () => {
    const { token } = await must("POST", "/v1/tokens", { role: "write" });
    const headers = { authorization: `Bearer ${String(token)}` };
    const listed = await daemon.fetch(daemon.url, "/v1/webhooks", { headers });
    const tested = await daemon.fetch(daemon.url, "/v1/webhooks/all/test", {
      method: "POST",
      headers,
    });
    expect([listed.status, tested.status]).toEqual([403, 403]);
  });
});
