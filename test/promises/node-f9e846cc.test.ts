/** Opens the data folder of a node of f9e846cc. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { filesBelow, projectOnto, releasedLists } from "../support/released.ts";
import { verify } from "../support/webhook-receiver.ts";
import { startReleasedNode, type ReleasedNode } from "./node-f9e846cc.ts";

const TOKENS = {
  sdk: "tct_a7613d9d98bb0865c2c80efe28c80626da5d5f57",
  viewer: "tct_5e906d83082e99481466e42f096421319198cb2f",
  revoked: "tct_712faa0ebb30d296800ac66d91495dec51e2bc8b",
};
const WEBHOOK = { port: 23_099, secret: "whsec_YSB0ZXN0IHZhbHVlLCBub3QgYSBzZWNyZXQuLi4uLi4=" };

let node: ReleasedNode;

beforeAll(async () => {
  node = await startReleasedNode();
});

afterAll(() => node.remove());

it("still has every record and file unchanged, also after a garbage collection", async () => {
  // The other tests change the shared node.
  const { daemon, files, remove } = await startReleasedNode();
  onTestFinished(remove);
  const expectAll = async () => {
    for (const [kind, items] of Object.entries(releasedLists("f9e846cc", "alone"))) {
      expect(projectOnto(items, await daemon.items(`/v1/${kind}`)), kind).toEqual(items);
    }
  };
  await expectAll();
  expect((await daemon.request("POST", "/v1/gc")).status).toBe(200);
  expect((await daemon.request("POST", "/v1/compat/rescan", { all_nodes: true })).status).toBe(200);
  await expectAll();
  expect(filesBelow(daemon.dataDir)).toEqual(expect.arrayContaining(files));
});

it("accepts the active tokens within their roles, and no request without one", async () => {
  const status = async (method: string, token?: string) =>
    (await node.loopback.request(method, `${node.daemon.url}/v1/templates/web`, token)).status;
  expect(await status("GET", TOKENS.sdk)).toBe(200);
  expect(await status("GET", TOKENS.viewer)).toBe(200);
  expect(await status("DELETE", TOKENS.viewer)).toBe(403);
  expect(await status("GET", TOKENS.revoked)).toBe(401);
  expect(await status("GET")).toBe(401);
});

it("delivers the waiting webhook event, signed with the old secret", async () => {
  const received = node.loopback.receive(WEBHOOK.port);
  await expect
    .poll(async () => {
      await node.daemon.request("POST", "/v1/webhooks/ci/retry");
      return received.length;
    })
    .toBeGreaterThan(0);
  expect(received[0]!.path).toBe("/hooks");
  expect(verify(WEBHOOK.secret, received[0]!)).toMatchObject({
    id: "evt_24e75f82ec9244eab7e6fafdcbd7d8bf",
    type: "template.updated",
    data: { display_name: "app", labels: { stage: "kept" } },
  });
});

it("resumes the paused sandbox for its token, with its volume and its process", async () => {
  const url = `${node.daemon.url}/v1/sandboxes/sleeper/resume`;
  const resumed = await node.loopback.request("POST", url, TOKENS.sdk, {});
  expect(resumed).toMatchObject({ status: 201 });
  expect(await node.shell("sleeper", "echo $COLOUR; cat /tmp/note /data/file.txt")).toBe(
    "green\nwhile running\non the volume\n",
  );
  expect(await node.page("sleeper", "/cgi-bin/note")).toBe("while running\n");
  expect(await node.shell("sleeper", "cat /proc/9/cmdline")).toContain("/tmp/counter");
  // The file is empty for a moment while the process rewrites it.
  const counter = async () => Number(await node.shell("sleeper", "cat /tmp/counter"));
  const first = await waitFor("the counter", async () => (await counter()) || undefined);
  await expect.poll(counter).toBeGreaterThan(first);
});

it("starts a sandbox from a template's tag, with the template's environment", async () => {
  expect(await node.shell(await node.run("prod"), "echo $GREETING")).toBe("hello\n");
});

it("starts a sandbox from a Dockerfile's template, with the results of its steps", async () => {
  const script = "echo $MADE_BY; cat /www/page.txt /www/step.txt";
  expect(await node.shell(await node.run("app"), script)).toBe("dockerfile\ncopied\nbuilt\n");
});

it("starts a sandbox from a snapshot, with what its origin wrote", async () => {
  const sandbox = await node.run("snap-793a4a86b94d4c3b872a2e6e");
  expect(await node.page(sandbox, "/cgi-bin/note")).toBe("kept\n");
});

it("continues the audit trail, whose chain stays intact", async () => {
  expect((await node.daemon.request("POST", "/v1/gc")).status).toBe(200);
  const [newest] = await node.daemon.items("/v1/audit");
  const [released] = releasedLists("f9e846cc", "alone")["audit"]!;
  expect(newest!["sequence"]).toBeGreaterThan(Number(released!["sequence"]));
  const verified = await node.daemon.cli(["audit", "verify"]);
  expect(verified).toMatchObject({ code: 0, stdout: expect.stringContaining("INTACT") as string });
});
