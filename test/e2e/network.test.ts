/** Network rules through the API, with a real guest and a server on this host's loopback. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import type { TestDaemon, Row } from "../support/daemon.ts";
import { guestAssets } from "../support/guest.ts";
import { guestDaemon } from "../support/guest-daemon.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-network-"));
const server = createServer((_, response) => response.end("reached"));
const closed = { deny_out: ["10.0.2.2"] };
let daemon: TestDaemon;
let template_id = "";

beforeAll(async () => {
  await guestAssets();
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  await assembleDemoImage(join(dir, "image"));
  const bind = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  daemon = await guestDaemon(["--guest-network", "open", ...bind]);
  await daemon.start();
  const job = await daemon.submit({
    source_image_ref: `oci:${join(dir, "image")}:demo`,
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
    cube_network_config: closed,
    container_overrides: { resources: { cpu: "1000m", mem: "128Mi" }, probe: { port: 8080 } },
  });
  const ended = await daemon.ended(job.job_id);
  expect(ended).toMatchObject({ status: "READY" });
  expect(ended).not.toHaveProperty("warning");
  ({ template_id } = job);
});
afterAll(async () => {
  await daemon.remove();
  server.close();
  rmSync(dir, { recursive: true });
});

const run = async (sandbox_id: string, more: Row = {}) =>
  daemon.request("POST", "/v1/sandboxes", { template_id, sandbox_id, ...more });

/** Whether a command in the sandbox reaches the test's server. */
async function reaches(id: string): Promise<boolean> {
  const { port } = server.address() as AddressInfo;
  const command = ["busybox", "timeout", "10", "wget", "-q", "-O", "-", `http://10.0.2.2:${port}/`];
  const response = await daemon.fetch(daemon.url, `/v1/sandboxes/${id}/processes`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ command }),
  });
  const text = await response.text();
  expect(text).toContain('"exited"');
  return text.includes(Buffer.from("reached").toString("base64"));
}

it("a sandbox has its template's rules, or its own, and they survive a restart", async () => {
  expect((await run("one")).body).toMatchObject({ network: closed });
  expect((await run("two", { network: {} })).status).toBe(201);
  expect([await reaches("one"), await reaches("two")]).toEqual([false, true]);
  await daemon.kill();
  await daemon.start();
  expect([await reaches("one"), await reaches("two")]).toEqual([false, true]);
});

it("the rules of a running sandbox can be replaced, and hold after a rollback", async () => {
  const put = (network: Row) => daemon.request("PUT", "/v1/sandboxes/one/network", network);
  expect(await put({})).toMatchObject({ status: 200, body: { sandbox_id: "one", network: {} } });
  expect(await reaches("one")).toBe(true);
  const { body } = await daemon.request("POST", "/v1/sandboxes/one/snapshots", {});
  expect((await put({ allow_internet_access: false })).status).toBe(200);
  expect(await reaches("one")).toBe(false);
  const back = { snapshot_id: body["snapshot_id"] };
  expect((await daemon.request("POST", "/v1/sandboxes/one/rollback", back)).status).toBe(200);
  expect(await reaches("one")).toBe(false);
  const refused = await put({ deny_out: ["10.0.0.1", "quatsch !!"] });
  expect(refused).toMatchObject({ status: 400, body: { errors: [{ pointer: "/deny_out/1" }] } });
});

it("what a sandbox would get is shown without starting one", async () => {
  const view = async (cube_network_config: Row) => {
    const path = `/v1/templates/${template_id}/render`;
    return (await daemon.request("POST", path, { cube_network_config })).body[
      "host_request"
    ] as Row;
  };
  expect(await view({ deny_out: ["0.0.0.0/0"] })).toMatchObject({ isolated: true });
  const few = await view({ allow_internet_access: false, allow_out: ["10.1.0.0/16"] });
  expect(few).toMatchObject({ isolated: false, allow_out: ["10.1.0.0/16"] });
  expect(few).toMatchObject({ deny_out: ["0.0.0.0/0"] });
});
