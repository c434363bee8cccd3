/** Volumes of a node, by the command line, from another node, and over restarts of the daemon. */
import { readFile, rm, cp } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { runCli, waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { longTest } from "../support/long.ts";

let main: string;
let a: TestDaemon;
let b: TestDaemon;

beforeAll(async () => {
  main = await buildExecutable();
  a = (await startWebDaemon()).daemon;
  b = await startMember(a, "b");
});
afterAll(async () => {
  await Promise.all([a, b].map((daemon) => daemon.remove()));
});

const tryCli = (daemon: TestDaemon, ...args: string[]) =>
  runCli(main, ["--data-dir", daemon.dataDir, ...args]);
const cli = async (...args: string[]) => {
  const done = await tryCli(a, ...args);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
};
const run = (id: string, ...volumes: string[]) =>
  tryCli(a, "sandbox", "run", "web", "--id", id, ...volumes.flatMap((one) => ["--volume", one]));
const sh = (id: string, line: string) => cli("sandbox", "exec", id, "--", "sh", "-c", line);

describe("a volume", () => {
  it("outlives sandboxes, and has one that writes or many that read", async () => {
    expect(await cli("volume", "create", "data", "--size", "64MiB")).toMatch(/^node_id: a$/m);
    expect(await run("one", "data:/data")).toMatchObject({ code: 0 });
    await sh("one", "echo kept > /data/note");
    expect(await cli("sandbox", "info", "one")).toMatch(/^volumes: data:\/data$/m);
    for (const volume of ["data:/data", "data:/data:ro"]) {
      const refused = await run("two", volume);
      expect(refused).toMatchObject({ code: 4 });
      expect(refused.stderr).toContain("sandbox one has the volume data to write");
    }
    // The next daemon derives the users from what runs.
    await a.kill();
    await a.start();
    expect((await run("two", "data:/data")).stderr).toContain("sandbox one has the volume data");
    const inUse = await tryCli(a, "volume", "delete", "data");
    expect([inUse.code, inUse.stderr]).toEqual([4, expect.stringContaining("sandbox one has")]);
    await cli("sandbox", "pause", "one");
    expect((await run("two", "data:/data")).stderr).toContain("sandbox one has the volume data");
    await cli("sandbox", "resume", "one");
    for (const way of ["fork", "snapshots"]) {
      const { status, body } = await a.request("POST", `/v1/sandboxes/one/${way}`, {});
      expect([status, body["code"]]).toEqual([409, "sandbox_has_volumes"]);
    }
    expect(await a.items("/v1/snapshots")).toEqual([]);
    const commit = { sandbox_id: "one", display_name: "copy" };
    const { body: job } = await a.request("POST", "/v1/templates/commit", commit);
    expect(await a.ended(String(job["job_id"]))).toMatchObject({
      status: "FAILED",
      error_code: "sandbox_has_volumes",
      error_message: expect.stringContaining("sandbox one has volumes (data)"),
    });
    await cli("sandbox", "timeout", "one", "1s");
    await waitFor("its end", async () => !(await cli("sandbox", "list")).includes("one"));

    const readers = await Promise.all(["two", "three"].map((id) => run(id, "data:/srv/in:ro")));
    expect(readers).toMatchObject([{ code: 0 }, { code: 0 }]);
    expect(await sh("three", "cat /srv/in/note; echo x > /srv/in/note || echo no")).toBe(
      "kept\nno\n",
    );
    expect((await run("four", "data:/data")).stderr).toMatch(/sandbox (two|three) has .* to read/);
    expect(await cli("volume", "info", "data")).toMatch(/^used_by: .*three \(ro\)/m);
    await cli("sandbox", "delete", "two", "three");
  });

  it("is found from every node, and used on its own", async () => {
    const list = await tryCli(b, "volume", "list");
    expect(list.stdout).toMatch(/^data +a +64/m);
    const request = { template_id: "web", volumes: [{ name: "data", path: "/data" }] };
    const elsewhere = await b.request("POST", "/v1/sandboxes", { ...request, node: "self" });
    expect(elsewhere).toMatchObject({ status: 409, body: { code: "volume_elsewhere" } });
    expect(elsewhere.body["detail"]).toContain("is on node a, but the request names node b");
    const { body: placed } = await b.request("POST", "/v1/sandboxes", request);
    expect(placed).toMatchObject({ node_id: "a", status: "RUNNING" });
    await cli("sandbox", "delete", String(placed["sandbox_id"]));
    const twice = await b.request("POST", "/v1/volumes", { name: "data" });
    expect(twice.body).toMatchObject({ code: "volume_already_exists", detail: /node a/ });
    expect((await b.request("DELETE", "/v1/volumes/data")).status).toBe(204);
    expect((await a.request("GET", "/v1/volumes/data")).body).toMatchObject({
      code: "volume_not_found",
    });
    expect(await a.names("volumes")).toEqual([]);
    const gone = await a.request("POST", "/v1/sandboxes", request);
    expect(gone).toMatchObject({ status: 404, body: { code: "volume_not_found" } });
  });

  it("is not created on a drained node, which names those that it has", async () => {
    await a.request("POST", "/v1/volumes", { name: "kept", node: "b" });
    await a.request("POST", "/v1/nodes/b/drain", {});
    const created = await b.request("POST", "/v1/volumes", { name: "moved" });
    expect(created).toMatchObject({ status: 201, body: { node_id: "a" } });
    const refused = await a.request("POST", "/v1/volumes", { name: "no", node: "b" });
    expect(refused.body["detail"]).toBe("node b is drained, and takes no new volumes");
    const removal = await a.request("DELETE", "/v1/nodes/b");
    expect(removal.body["detail"]).toMatch(/^b has 1 volume: volume kept\. /);
    expect(await a.items("/v1/audit?subject=moved")).toMatchObject([
      { action: "POST /v1/volumes" },
    ]);
    await a.request("POST", "/v1/nodes/b/drain", { drained: false });
    for (const name of ["kept", "moved"]) await a.request("DELETE", `/v1/volumes/${name}`);
  });

  longTest("keeps its name while its node is down, and a duplicate is refused", async () => {
    await cli("volume", "create", "kept", "--size", "16m");
    await a.kill();
    const twice = await tryCli(b, "volume", "create", "kept");
    expect([twice.code, twice.stderr]).toEqual([4, expect.stringContaining("a, which does not")]);
    expect((await tryCli(b, "volume", "list")).stdout).toMatch(/^kept +a +16.* UNREACHABLE/m);
    // As a partition leaves it: both nodes have created the volume.
    expect(await tryCli(b, "volume", "create", "twin", "--size", "16m")).toMatchObject({ code: 0 });
    for (const file of ["volumes/twin.ext4.layers", "volumes/twin.json"]) {
      await cp(join(b.dataDir, file), join(a.dataDir, file), { recursive: true });
    }
    await a.start();
    await expect
      .poll(async () => (await a.request("GET", "/v1/volumes/twin")).status, { timeout: 60_000 })
      .toBe(409);
    for (const refused of [
      await tryCli(a, "volume", "delete", "twin"),
      await run("x", "twin:/x"),
    ]) {
      expect([refused.code, refused.stderr]).toEqual([4, expect.stringMatching(/twin@a.*twin@b/)]);
    }
    await cli("sandbox", "run", "web", "--id", "saver", "--node", "a", "--volume", "twin:/x");
    await cli("sandbox", "delete", "saver");
    await expect
      .poll(() => tryCli(a, "volume", "delete", "twin@b"), { timeout: 60_000 })
      .toMatchObject({ code: 0 });
    await cli("volume", "delete", "twin", "kept");
    expect([await a.names("volumes"), await b.names("volumes")]).toEqual([[], []]);
  });

  longTest("is refused with the reason when its request is wrong", async () => {
    for (const body of [
      ...[{ name: "my data" }, { name: "../x" }, { name: "" }, {}],
      ...[
        { name: "x", size_bytes: 1 },
        { name: "x", size_bytes: 2 ** 50 },
      ],
    ]) {
      expect((await a.request("POST", "/v1/volumes", body)).status).toBe(400);
    }
    await cli("volume", "create", "small", "--size", "16m");
    for (const path of ["/", "data", "/a/../b", "/proc", "/dev/x", "/a//b", "/a\nb", ""]) {
      const volumes = [{ name: "small", path }];
      const { status, body } = await a.request("POST", "/v1/sandboxes", {
        template_id: "web",
        volumes,
      });
      const [error] = body["errors"] as Row[];
      expect([path, status, error?.["pointer"]]).toEqual([path, 400, "/volumes/0/path"]);
    }
    expect((await run("x", "small:data")).stderr).toContain("must be NAME:/FOLDER");
    expect((await tryCli(a, "volume", "create", "x", "--size", "big")).code).toBe(2);
    expect(await run("full", "small:/data/")).toMatchObject({ code: 0 });
    expect(await sh("full", "head -c 99999999 /dev/zero > /data/x || echo full")).toBe("full\n");
    await cli("sandbox", "delete", "full");
    const [storage] = await a.items("/v1/storage?refresh=true");
    expect(storage).toMatchObject({ volume_count: 2 });
    await cli("volume", "delete", "small");
  });

  longTest("is still there when its record is lost", async () => {
    await cli("volume", "create", "bare", "--size", "16m");
    await run("filler", "bare:/data");
    await sh("filler", "echo mine > /data/note");
    await cli("sandbox", "delete", "filler");
    await a.kill();
    await rm(join(a.dataDir, "volumes/bare.json"));
    await a.start();
    expect(await cli("volume", "list")).toMatch(/^bare /m);
    await run("reader", "bare:/data:ro");
    expect(await sh("reader", "cat /data/note")).toBe("mine\n");
    await cli("sandbox", "delete", "reader");
    expect(await readFile(join(a.dataDir, "volumes/bare.ext4.layers/index.json"))).toBeInstanceOf(
      Buffer,
    );
  });
});
