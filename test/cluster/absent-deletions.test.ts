/** Owners delete what a dead node has, and the node obeys when it returns. */
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { ClusterState } from "../support/cluster.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { change, whole } from "../support/recovery.ts";
import { scaled } from "../support/time-scale.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";

const user = new DockerUser();
const { dir, docker } = user;
const template_id = "web";
let a: TestDaemon;
let b: TestDaemon;
let c: TestDaemon;
let snapshot: string;

const run = (node: TestDaemon, fields: Row) =>
  change(node, "POST", "/v1/sandboxes", { template_id, node: "self", ...fields });
const createVolume = (node: TestDaemon, name: string) =>
  change(node, "POST", "/v1/volumes", { name, size_bytes: 2 ** 25, node: "self" });
const listNames = async (node: TestDaemon, path: string) =>
  (await node.items(path)).map(({ name, node_id }) => `${String(name)}@${String(node_id)}`).sort();

/** Uses the daemons' sockets, which need no token. */
async function killC(end: () => Promise<unknown> = () => c.kill()): Promise<void> {
  const readStates = (nodes: TestDaemon[]) =>
    Promise.all(
      nodes.map(
        async (node) =>
          JSON.parse((await node.cli(["cluster", "status", "--json"])).stdout) as ClusterState,
      ),
    );
  await waitFor(
    "equal catalogs",
    async () => new Set((await readStates([a, b, c])).map((one) => one.state_hash)).size === 1,
  );
  await end();
  await waitFor("c to be dead", async () =>
    (await readStates([a, b])).every(({ members }) =>
      members.some(({ liveness }) => liveness === "dead"),
    ),
  );
}

/** Opens a form of the page, and submits it. */
async function confirm(path: string): Promise<void> {
  const form = await a.fetch(a.url, path);
  const text = await form.text();
  expect(text).toContain("even if its node c returns");
  const fields = [...text.matchAll(/type="hidden"\s+name="([^"]+)"\s+value="([^"]*)"/g)];
  const cookie = form.headers
    .getSetCookie()
    .map((one) => one.split(";")[0])
    .join("; ");
  const body = new URLSearchParams(
    fields.map(([, name, value]): [string, string] => [name!, value!]),
  );
  const action = /action="([^"]+\/delete)"/.exec(text)![1]!;
  const done = await a.fetch(a.url, action, {
    method: "POST",
    body,
    headers: { cookie, origin: new URL(a.url).origin },
    redirect: "manual",
  });
  const list = path.split("/").slice(0, 3).join("/");
  expect(done.headers.get("location"), await done.text()).toBe(list);
}

beforeAll(async () => {
  user.program = join(CURRENT_CLIENTS, "docker");
  mkdirSync(join(dir, "cli-plugins"));
  symlinkSync(join(CURRENT_CLIENTS, "docker-compose"), join(dir, "cli-plugins/docker-compose"));
  [a, b, c] = await startWebCluster();
  await whole([a, b, c]);
  await cli(a, "tpl redo web --node b --node c --wait");
  for (const name of ["v1", "e2b", "cubeapi", "ui", "data"]) await createVolume(c, name);
  for (const name of ["v1", "e2b", "cubeapi", "ui", "kept"]) await run(c, { name });
  await run(c, {
    name: "user",
    sandbox_id: "same",
    volumes: [{ name: "data", path: "/data" }],
  });
  snapshot = String((await change(c, "POST", "/v1/sandboxes/kept/snapshots", {}))["snapshot_id"]);
  await run(c, { name: "durable", durable: true, template_id: snapshot });
  await change(c, "POST", "/v1/sandboxes/durable/pause", {});
  await change(c, "POST", "/v1/networks", { name: "lan" });
  await run(c, { name: "member", networks: [{ name: "lan" }] });
  await killC();
}, scaled(180_000));
afterAll(async () => {
  await user.close();
  await Promise.all([a, b, c].map((one) => one.remove()));
});

/** Each dialect frees the names of a sandbox and a volume. */
async function freeNames(): Promise<void> {
  for (const name of ["v1", "e2b", "cubeapi", "ui"]) {
    for (const path of [`/${name}/sandboxes/${name}`, `/${name}/volumes/${name}`]) {
      if (name === "ui") await confirm(`${path}/delete`);
      else await change(a, "DELETE", path);
    }
    expect((await b.request("DELETE", `/v1/sandboxes/${name}`)).status).toBe(404);
    await run(b, { name });
    await createVolume(b, name);
  }
}

/** A deletion frees the sandbox's id, volume and snapshot at once. */
async function freeIdVolumeAndSnapshot(): Promise<void> {
  expect((await a.request("DELETE", "/v1/volumes/data")).body["code"]).toBe("volume_in_use");
  expect((await a.request("DELETE", `/v1/snapshots/${snapshot}`)).status).toBe(409);
  for (const name of ["user", "durable"]) await change(a, "DELETE", `/v1/sandboxes/${name}`);
  await change(b, "DELETE", `/v1/snapshots/${snapshot}`);
  await run(b, { name: "user", sandbox_id: "same" });
  const pruned = await b.request("DELETE", "/v1/volumes/data?if_unused=true");
  expect(pruned.body["detail"]).toContain("its use is unknown");
  await change(b, "DELETE", "/v1/volumes/data");
}

/** A network is deleted with its sandbox. */
async function deleteNetwork(): Promise<void> {
  await change(a, "DELETE", "/v1/networks/lan?with_sandboxes=true");
  expect((await b.request("GET", "/v1/sandboxes/member")).status).toBe(404);
}

/** Without a quorum, nothing is deleted. */
async function refuseWithoutQuorum(): Promise<void> {
  await b.stop();
  const { status, body } = await a.request("DELETE", "/v1/sandboxes/kept");
  expect([status, body["detail"]]).toEqual([503, expect.stringContaining("needs a quorum")]);
  await b.start();
}

/** The returning node removes what was deleted, and leaves the successors alone. */
async function bringNodeBack(): Promise<void> {
  await c.start();
  await whole([a, b, c]);
  const successors = ["cubeapi@b", "e2b@b", "ui@b", "v1@b"];
  const patience = { timeout: scaled(30_000) };
  await expect
    .poll(() => listNames(c, "/v1/sandboxes?cluster=true"), patience)
    .toEqual([...successors, "kept@c", "user@b"].sort());
  await expect.poll(() => listNames(c, "/v1/volumes"), patience).toEqual(successors);
  expect(await c.names("sandboxes")).not.toContain("same");
  expect(await c.get("/v1/sandboxes/same")).toMatchObject({ node_id: "b", status: "RUNNING" });
}

/** After its shutdown, a node resumes only the sandboxes that were not deleted. */
async function resumeAfterShutdown(): Promise<void> {
  await run(c, { name: "doomed" });
  await killC(() => cli(c, "daemon stop --pause"));
  await change(a, "DELETE", "/v1/sandboxes/doomed");
  await c.start();
  const patience = { timeout: scaled(30_000) };
  await expect
    .poll(() => c.items("/v1/sandboxes"), patience)
    .toMatchObject([{ name: "kept", status: "RUNNING" }]);
  const listResumes = async () =>
    JSON.stringify(await c.get("/e2b/events/sandboxes?limit=100")).match(
      /"sandbox\.lifecycle\.resumed"/g,
    );
  await expect.poll(listResumes, patience).toHaveLength(1);
}

/** docker rm -f and compose down -v remove what prune leaves alone. */
async function deleteWithDocker(): Promise<void> {
  await user.open(a);
  const service = { image: BOX, volumes: ["store:/data", "/anonymous"] };
  writeFileSync(
    join(dir, "compose.yaml"),
    JSON.stringify({ name: "stack", services: { db: service }, volumes: { store: {} } }),
  );
  for (const node of ["a", "b"]) await cli(a, `cluster drain ${node}`);
  await docker("compose up -d");
  await docker(`run -d --rm --name job -v /scratch ${BOX}`);
  await docker("volume create spare");
  for (const node of ["a", "b"]) await cli(a, `cluster undrain ${node}`);
  await killC();
  await docker("volume prune -af");
  await user.expectFailure("stop job", 1, "does not respond");
  await user.expectFailure("rm job", 1, "force remove");
  await docker("rm -f job");
  await docker("compose down -v");
  expect(await docker("ps -aq")).toBe("");
  expect(await docker("volume ls -q")).toBe("spare");
  expect(await docker("network ls")).not.toContain("stack");
  await docker("compose up -d");
  await c.start();
  await expect
    .poll(() => cli(c, "sandbox list --node c"), { timeout: scaled(30_000) })
    .not.toMatch(/job|stack/);
}

/** Only its owner deletes a project's sandbox, which frees the quota. */
async function deleteAsOwner(): Promise<void> {
  const admin = JSON.parse(await cli(a, "token create --role admin --json")) as Row;
  const call = async ({ token }: Row, method: string, path: string, body?: Row): Promise<Row> => {
    const headers = {
      authorization: `Bearer ${String(token)}`,
      "content-type": "application/json",
    };
    const response = await a.fetch(a.url, path, {
      method,
      headers,
      body: body ? JSON.stringify(body) : null,
    });
    return { ...(JSON.parse((await response.text()) || "{}") as Row), status: response.status };
  };
  await cli(a, `tpl share ${template_id}`);
  for (const name of ["shop", "other"])
    await call(admin, "POST", "/v1/projects", { name, max_sandboxes: 1 });
  const createToken = (name: string, role: string, project?: string) =>
    call(admin, "POST", "/v1/tokens", { name, role, project });
  const owner = await createToken("owner", "use", "shop");
  const outsider = await createToken("outsider", "use");
  const stranger = await createToken("stranger", "write", "other");
  const start = (node: string) =>
    call(owner, "POST", "/v1/sandboxes", { template_id, name: `on-${node}`, node });
  const started = await start("c");
  expect(started).toMatchObject({ status: 201 });
  const writer = await createToken("writer", "write", "shop");
  await call(writer, "POST", "/v1/volumes", { name: "files", size_bytes: 2 ** 25, node: "c" });
  await killC();
  expect(await start("b")).toMatchObject({ code: "quota_exceeded" });
  const path = `/v1/sandboxes/${String(started["sandbox_id"])}`;
  for (const end of ["", "@c"]) {
    for (const foreign of [
      path,
      "/v1/sandboxes/shop%2Fon-c",
      "/v1/volumes/files",
      "/v1/volumes/shop%2Ffiles",
    ])
      expect(await call(stranger, "DELETE", foreign + end), foreign + end).toMatchObject({
        status: 404,
      });
    expect(await call(owner, "DELETE", `/v1/volumes/files${end}`)).toMatchObject({ status: 403 });
    expect(await call(outsider, "DELETE", `/v1/sandboxes/kept${end}`)).toMatchObject({
      status: 403,
    });
  }
  expect(await call(writer, "DELETE", "/v1/volumes/files@c")).toMatchObject({ status: 204 });
  expect(await call(owner, "DELETE", "/v1/sandboxes/on-c")).toMatchObject({ status: 204 });
  expect(await start("b")).toMatchObject({ status: 201 });
}

it(
  "owners delete what a dead node has, and the node obeys when it returns",
  { timeout: scaled(600_000) },
  async () => {
    await freeNames();
    await freeIdVolumeAndSnapshot();
    await deleteNetwork();
    await refuseWithoutQuorum();
    await bringNodeBack();
    await resumeAfterShutdown();
    await deleteWithDocker();
    await deleteAsOwner();
  },
);
