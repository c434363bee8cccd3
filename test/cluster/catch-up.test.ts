/** What one real daemon has acknowledged is found at another, without a pause or a retry. */
import { mkdtempSync, rmSync } from "node:fs";
import { request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { type Row, TestDaemon, waitFor } from "../support/daemon.ts";
import { joinMember } from "../support/guest-daemon.ts";
import { whole } from "../support/recovery.ts";
import { succeed } from "../support/two-architectures.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-catch-up-"));
let [a, b, c] = [] as unknown as [TestDaemon, TestDaemon, TestDaemon];
let templateId: string;

async function makeImage(name: string): Promise<string> {
  const layers = [{ entries: [{ path: "data", type: "file" as const, content: name }] }];
  await assembleOciLayout(join(dir, name), { layers, tag: "v1", config: { Cmd: ["serve"] } });
  return `oci:${join(dir, name)}:v1`;
}

beforeAll(async () => {
  const make = (id: string) =>
    TestDaemon.make("rootfs", ["--node-id", id, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  [a, b, c] = await Promise.all([make("a"), make("b"), make("c")]);
  await a.start();
  await joinMember(a, b, "b");
  await joinMember(a, c, "c");
  templateId = await succeed(a, "pull", "-q", await makeImage("first"));
});
afterAll(async () => {
  await Promise.all([a, b, c].map((node) => node.remove()));
  rmSync(dir, { recursive: true });
});

type Call = [method: string, path: string, body?: Row];

/**
 * Node c stands still while node a makes the change, and continues when the request lies in its
 * socket. It then reads the request before it has stored the change.
 */
async function requestBehind(change: Call, [method, path, body]: Call) {
  await waitFor("healthy nodes", async () =>
    (await c.items("/v1/nodes")).every(({ healthy }) => healthy),
  );
  c.signal("SIGSTOP");
  try {
    expect((await a.request(...change)).status).toBeLessThan(300);
    return await new Promise<number | undefined>((resolve, reject) => {
      const headers = { "content-type": "application/json" };
      request(c.url + path, { method, headers }, (response) =>
        resolve(response.resume().statusCode),
      )
        .on("error", reject)
        .end(JSON.stringify(body), () => c.signal("SIGCONT"));
    });
  } finally {
    c.signal("SIGCONT");
  }
}

const promote = (tag: string): Call => ["PUT", `/v1/tags/${tag}`, { template_id: templateId }];

test("a node that is behind finds a new name of a template, in each dialect", async () => {
  expect(await requestBehind(promote("one"), ["GET", "/v1/templates/one"])).toBe(200);
  expect(await requestBehind(promote("two"), ["GET", "/e2b/templates/aliases/two"])).toBe(200);
});

test("a node that is behind starts exactly one sandbox of a new name", async () => {
  const start: Call = ["POST", "/v1/sandboxes", { template_id: "three" }];
  const count = async () => (await a.items("/v1/sandboxes?cluster=true")).length;
  const before = await count();
  expect(await requestBehind(promote("three"), start)).toBe(201);
  expect(await count()).toBe(before + 1);
});

test("a node that is behind finds a new network", async () => {
  const create: Call = ["POST", "/v1/networks", { name: "inner" }];
  expect(await requestBehind(create, ["GET", "/v1/networks/inner"])).toBe(200);
});

test("an image can be named and started on any node as soon as its job has ended", async () => {
  for (const [index, node] of [b, c].entries()) {
    const name = `web:${index}`;
    const image = await makeImage(`web${index}`);
    const { body } = await a.request("POST", "/v1/images/template", { image });
    const { template_id } = await node.ended(String(body["job_id"]));
    const responses = await Promise.all([
      a.request("PUT", "/v1/images", { name, image: template_id }),
      ...["a", "b", "c"].map((id) => a.request("POST", "/v1/sandboxes", { template_id, node: id })),
    ]);
    expect(responses.map(({ status }) => status)).toEqual([200, 201, 201, 201]);
    expect(await node.items(`/v1/images?name=${name}`)).toMatchObject([{ template_id }]);
  }
});

test("what no node has is not found, also while a member hangs or is down", async () => {
  const findCode = async () => (await a.request("GET", "/v1/templates/none")).body["code"];
  expect(await findCode()).toBe("template_not_found");
  c.signal("SIGSTOP");
  expect(await findCode()).toBe("template_not_found");
  await c.kill();
  expect(await findCode()).toBe("template_not_found");
  await c.start();
  await whole([a, b, c]);
});
