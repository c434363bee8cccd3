/** Volumes of a node, by the command line, from another node, and over restarts of the daemon. */
import { describe, expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { a, b, cli, run, sh, tryCli, useVolumePair } from "./setup/volume-pair.ts";

useVolumePair();

describe("a volume", () => {
  it("outlives sandboxes, has one that writes or many that read, and is found from every node", async () => {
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

    // Every node finds the volume, and starts its sandboxes on the volume's node.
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

  it("of a stopped sandbox is deleted only by force, in every API", async () => {
    await cli("volume", "create", "rows", "--size", "32MiB", "--node", "a");
    await run("db", "rows:/data");
    await cli("stop", "db");
    for (const api of ["v1", "e2b", "cubeapi"])
      expect((await b.request("DELETE", `/${api}/volumes/rows`)).status).toBe(409);
    const refused = await tryCli(b, "volume", "rm", "rows");
    expect([refused.code, refused.stderr]).toEqual([
      4,
      expect.stringMatching(/sandbox db.*--force/s),
    ]);
    await cli("volume", "rm", "--force", "rows");
    expect(await a.names("volumes")).toEqual([]);
    await cli("sandbox", "delete", "db");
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
});
