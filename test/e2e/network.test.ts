/** Network rules through the API, with a real guest and a server on this host's loopback. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { waitFor, type TestDaemon, type Row } from "../support/daemon.ts";
import { guestAssets } from "../support/guest.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { expectBurstAnswered, hostPort } from "./setup/host-port.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-network-"));
const server = createServer((_, response) => response.end("reached"));
const closed = { deny_out: ["10.0.2.2"] };
let daemon: TestDaemon;
let template_id = "";
/** Needed once the cluster has tokens. */
let admin: Record<string, string> = {};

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
  expect((await run("two", { network: { replace: true } })).status).toBe(201);
});
afterAll(async () => {
  await daemon.remove();
  server.close();
  rmSync(dir, { recursive: true });
});

const run = async (sandbox_id: string, more: Row = {}) =>
  daemon.request("POST", "/v1/sandboxes", { template_id, sandbox_id, ...more });

/** Whether a command in the sandbox gets a page from a port of the host: the test's server. */
async function reaches(id: string, port = (server.address() as AddressInfo).port) {
  const script = `busybox timeout 10 wget -q -O /dev/null http://10.0.2.2:${port}/ && printf reached`;
  const command = ["sh", "-c", script];
  const response = await daemon.fetch(daemon.url, `/v1/sandboxes/${id}/processes`, {
    method: "POST",
    headers: { "content-type": "application/json", ...admin },
    body: JSON.stringify({ command }),
  });
  const text = await response.text();
  expect(text).toContain('"exited"');
  return text.includes(Buffer.from("reached").toString("base64"));
}

it("a sandbox has its template's rules or its own, also after a restart, a change and a rollback", async () => {
  expect((await run("one")).body).toMatchObject({ network: closed });

  expect([await reaches("one"), await reaches("two")]).toEqual([false, true]);
  await daemon.kill();
  await daemon.start();
  expect([await reaches("one"), await reaches("two")]).toEqual([false, true]);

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

it("a denial adds to the rules that exist, and a lone allow list denies the rest", async () => {
  const other = "203.0.113.9";
  const change = async (...flags: string[]) => {
    expect((await daemon.cli(["sandbox", "network", "added", ...flags])).stderr).toBe("");
    return reaches("added");
  };
  expect((await run("added", { network: { deny_out: [other] } })).status).toBe(201);
  expect(await reaches("added")).toBe(false);
  expect(await change("--open", "--allow-out", other)).toBe(false);
  expect(await change("--deny-out", "203.0.113.10")).toBe(false);
  expect(await change("--allow-out", "10.0.2.2")).toBe(true);
  // Another name of the allowed address.
  expect(await change("--deny-out", "127.0.0.1")).toBe(false);
  expect(await change("--remove-rule", "127.0.0.1")).toBe(true);
  await daemon.request("DELETE", "/v1/sandboxes/added");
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
  expect(few).toMatchObject({ deny_out: ["0.0.0.0/0", "10.0.2.2"] });
});

it("a guest does not reach another sandbox's host port, and its log says why", async () => {
  await run("neighbour");
  const port = await hostPort(daemon, "neighbour");
  expect((await fetch(`http://127.0.0.1:${port}/`)).status).toBe(200);
  expect([await reaches("two"), await reaches("two", port)]).toEqual([true, false]);
  await waitFor("the refusal in the log", async () => {
    const log = await (await daemon.fetch(daemon.url, "/v1/sandboxes/two/log")).text();
    return log.includes(`refused TCP to 10.0.2.2:${port}: guests never reach the host port`);
  });
});

// The guest's server has a backlog of 9.
it("60 connections at once to an exposed port are all answered", () =>
  expectBurstAnswered(daemon, "two", 60));

it("the role use narrows its template's rules and never lifts them", async () => {
  const send = async (headers: Row, method: string, path: string, body: Row = {}) => {
    const all = { "content-type": "application/json", ...headers };
    const options = { method, headers: all, body: JSON.stringify(body) };
    const response = await daemon.fetch(daemon.url, path, options);
    return { status: response.status, body: (await response.json()) as Row };
  };
  const bearer = async (request: Row) => {
    const { body } = await send(admin, "POST", "/v1/tokens", request);
    return { authorization: `Bearer ${String(body["token"])}` };
  };
  admin = await bearer({ name: "root", role: "admin" });
  onTestFinished(async () => {
    await daemon.cli(["token", "reset"]);
    admin = {};
  });
  const user = await bearer({ name: "user", role: "use", templates: ["*"] });
  const start = (sandbox_id: string, network: Row, from = template_id) =>
    send(user, "POST", "/v1/sandboxes", { template_id: from, sandbox_id, network });
  const put = (who: Row, id: string, network: Row) =>
    send(who, "PUT", `/v1/sandboxes/${id}/network`, network);
  const other = { deny_out: ["203.0.113.9"] };

  expect((await start("lifted", { allow_out: ["10.0.2.2"] })).status).toBe(403);
  expect((await start("mine", other)).body).toMatchObject({
    network: other,
    inherited_network: [closed],
  });
  expect(await reaches("mine")).toBe(false);
  const { body: snapshot } = await send(admin, "POST", "/v1/sandboxes/mine/snapshots");
  expect((await put(user, "mine", {})).body).toMatchObject({ network: closed });
  const { body: forks } = await send(user, "POST", "/v1/sandboxes/mine/fork");
  const [{ sandbox: copy }] = forks["items"] as [{ sandbox: { sandbox_id: string } }];
  expect((await put(user, copy.sandbox_id, other)).status).toBe(200);
  expect((await start("restored", {}, String(snapshot["snapshot_id"]))).status).toBe(201);
  for (const id of ["mine", copy.sandbox_id, "restored"]) expect(await reaches(id), id).toBe(false);

  expect((await put(admin, "mine", {})).body).not.toHaveProperty("inherited_network");
  expect(await reaches("mine")).toBe(true);
});
