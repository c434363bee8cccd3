/** Moves real guests between two daemons. The second has no replica, and so not the base either. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";

const MIB = 1024 ** 2;
let a: TestDaemon;
let b: TestDaemon;

beforeAll(async () => {
  ({ daemon: a } = await startWebDaemon());
  b = await startMember(a, "b");
});
afterAll(() => Promise.all([a.remove(), b.remove()]));

async function post(node: TestDaemon, path: string, body: Row = {}): Promise<Row> {
  const response = await node.request("POST", path, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  return response.body;
}

async function shell(node: TestDaemon, id: string, script: string): Promise<string> {
  const { code, stdout, stderr } = await node.cli([
    "sandbox",
    "exec",
    id,
    "--",
    "sh",
    "-c",
    script,
  ]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  return stdout;
}

const move = (id: string, node: string) => post(a, `/v1/sandboxes/${id}/move`, { node });

/** Requests the sandbox's web page through both nodes until the work has ended. */
async function whileRequesting<T>(id: string, work: () => Promise<T>): Promise<T> {
  const state = { isOver: false };
  const headers = { "x-sandbox-id": id, "x-sandbox-port": "8080" };
  const clients = [a, b].flatMap((node) =>
    [
      () => node.fetch(node.url, "/health", { headers }),
      () => node.fetch(node.url, `/v1/sandboxes/${id}/files/info?path=/`),
    ].map(async (send) => {
      const statuses = new Set<string>();
      while (!state.isOver) {
        const outcome = send().then(async (response) => {
          const text = await response.text();
          return response.ok ? "200" : text;
        });
        statuses.add(await outcome.catch(String));
      }
      return [...statuses];
    }),
  );
  const result = await work().finally(() => (state.isOver = true));
  expect(await Promise.all(clients)).toEqual(clients.map(() => ["200"]));
  return result;
}

/** Moves a running sandbox with all that it has, and sends its base only once. */
async function moveRunningSandbox(): Promise<void> {
  await post(a, "/v1/volumes", { name: "data", size_bytes: 32 * MIB });
  const volumes = [{ name: "data", path: "/data" }];
  await post(a, "/v1/sandboxes", { template_id: "web", name: "box", timeout_s: 3_600, volumes });
  const work = "echo disk > /kept; echo volume > /data/kept; sleep 9999 >/dev/null 2>&1 & echo $!";
  const pid = (await shell(a, "box", `echo logged > /dev/kmsg; ${work}`)).trim();
  const before = await a.get("/v1/sandboxes/box");
  const { sandbox_id, created_at, end_at, envd_token, traffic_token } = before;
  const log = (await a.cli(["sandbox", "logs", "box"])).stdout;

  const first = await move("box", "b");
  expect(first["sent_bytes"]).toBeGreaterThan(10 * MIB);
  expect(first["final_bytes"]).toBeLessThan(2 * MIB);
  expect(await a.get("/v1/sandboxes/box")).toMatchObject({
    sandbox_id,
    created_at,
    end_at,
    envd_token,
    traffic_token,
    name: "box",
    status: "RUNNING",
    node_id: "b",
    moved_from: "a",
    move_count: 1,
  });
  expect(await shell(a, "box", `cat /kept /data/kept /proc/${pid}/comm`)).toBe(
    "disk\nvolume\nsleep\n",
  );
  expect((await b.cli(["sandbox", "logs", "box"])).stdout).toContain(log);
  expect(await a.items("/v1/volumes")).toMatchObject([{ name: "data", node_id: "b" }]);
  expect(await a.items("/v1/sandboxes?all=true&cluster=true")).toMatchObject([{ node_id: "b" }]);
  expect(await a.names("volumes")).toEqual([]);
  expect(await a.names("sandboxes")).not.toContain(sandbox_id);

  for (const node of ["a", "b"]) {
    const { sent_bytes } = await whileRequesting("box", () => move("box", node));
    expect(sent_bytes).toBeLessThan(5 * MIB);
  }
  expect(await shell(b, "box", "echo more >> /data/kept; cat /data/kept")).toBe("volume\nmore\n");
  await a.request("DELETE", "/v1/sandboxes/box");
}

/** Moves paused and stopped sandboxes, which go on from there. */
async function movePausedAndStopped(): Promise<void> {
  const mark = "echo kept > /kept; sync; sleep 9999 >/dev/null 2>&1 &";
  for (const name of ["paused", "stopped"]) {
    await post(a, "/v1/sandboxes", { template_id: "web", name });
    await shell(a, name, mark);
  }
  await post(a, "/v1/sandboxes/paused/pause");
  process.kill(Number((await a.get("/v1/sandboxes/stopped"))["pid"]), "SIGKILL");
  await waitFor(
    "the end",
    async () => (await a.get("/v1/sandboxes/stopped"))["status"] === "STOPPED",
  );
  expect((await move("paused", "b"))["sandbox"]).toMatchObject({ status: "PAUSED", node_id: "b" });
  expect((await move("stopped", "b"))["sandbox"]).toMatchObject({
    status: "STOPPED",
    node_id: "b",
  });
  await b.stop();
  await b.start();
  await post(b, "/v1/sandboxes/paused/resume");
  expect(await shell(b, "paused", "cat /kept; pidof sleep | wc -w")).toBe("kept\n1\n");
  expect((await b.cli(["sandbox", "cp", "stopped:/kept", "-"])).stdout).toContain("kept\n");
}

it("running, paused and stopped sandboxes move with all that they have", async () => {
  await moveRunningSandbox();
  await movePausedAndStopped();
});
