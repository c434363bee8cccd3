/** A script for a central service, which goes on with a node and real guests. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { cubeClient } from "../support/cube-calls.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";

let dir: string;
let daemon: TestDaemon;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-cube-"));
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
});
afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

const send = cubeClient((path, options) => daemon.fetch(daemon.url, path, options));
/** Sends what `curl -d` does, and fails unless the outcome is 200. */
async function callApi(request: string, body?: Row): Promise<Row> {
  const type = { "content-type": "application/x-www-form-urlencoded" };
  const { code, message, body: response } = await send(request, body, type);
  expect([request, code, message]).toEqual([request, 200, "success"]);
  return response;
}
const note = async (word = "") => {
  const sandbox = await daemon.get("/v1/sandboxes/sb-old");
  return (await fetchSandbox(sandbox, `/cgi-bin/note?${word}`)).trim();
};

it("makes a template, rolls a sandbox back to its snapshot, and deletes everything", async () => {
  const { reference } = await assembleDemoImage(join(dir, "image"));
  const probe = { probe_handler: { http_get: { path: "/health", port: 8080, host: "" } } };
  const { job } = await callApi("POST /cube/template/from-image", {
    requestID: "build-1",
    source_image_ref: reference,
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
    instance_type: "cubebox",
    network_type: "tap",
    container_overrides: {
      resources: { cpu: "1000m", mem: "128Mi" },
      probe: { ...probe, timeout_ms: 60_000, period_ms: 500, failure_threshold: 240 },
    },
  });
  const { job_id, template_id } = job as Row;
  await waitFor("the build", async () => {
    const status = await callApi(`GET /cube/template/build/${String(job_id)}/status`);
    if (status["status"] === "error") throw new Error(String(status["message"]));
    return status["status"] === "ready";
  });
  const info = await callApi(`GET /cube/template?template_id=${String(template_id)}`);
  expect(info).toMatchObject({ status: "READY", replicas: [{ status: "READY" }] });

  const body = { template_id, sandbox_id: "sb-old" };
  expect((await daemon.request("POST", "/v1/sandboxes", body)).status).toBe(201);
  expect(await note("before")).toBe("before");
  const taken = await callApi("POST /cube/snapshot", { request_id: "s-1", sandbox_id: "sb-old" });
  const { snapshot_id } = taken["snapshot"] as Row;
  expect(await note("after")).toBe("after");
  await callApi("POST /cube/sandbox/sb-old/rollback", { request_id: "b-1", snapshot_id });
  expect(await note()).toBe("before");

  expect((await daemon.request("DELETE", "/v1/sandboxes/sb-old")).status).toBe(204);
  await callApi(`DELETE /cube/snapshot/${String(snapshot_id)}`, { request_id: "d-1" });
  await callApi("DELETE /cube/template", { RequestID: "d-2", template_id, sync: true });
  expect((await callApi("GET /cube/template"))["data"]).toEqual([]);
  expect((await callApi("GET /cube/snapshot"))["data"]).toEqual([]);
});
