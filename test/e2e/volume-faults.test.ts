/** Volumes with a node that is down, a wrong request, or a lost record. */
import { readFile, rm, cp } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, describe, expect, it } from "vitest";
import type { Row } from "../support/daemon.ts";
import { whole } from "../support/recovery.ts";
import { a, b, cli, run, sh, tryCli, useVolumePair } from "./setup/volume-pair.ts";

useVolumePair();

// A test that kills a node must not interrupt the join.
beforeAll(async () => {
  await whole([a, b]);
});

describe("a volume", () => {
  it("keeps its name while its node is down, and a duplicate is refused", async () => {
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
    await expect.poll(async () => (await a.request("GET", "/v1/volumes/twin")).status).toBe(409);
    for (const refused of [
      await tryCli(a, "volume", "delete", "twin"),
      await run("x", "twin:/x"),
    ]) {
      expect([refused.code, refused.stderr]).toEqual([4, expect.stringMatching(/twin@a.*twin@b/)]);
    }
    await cli("sandbox", "run", "web", "--id", "saver", "--node", "a", "--volume", "twin:/x");
    await cli("sandbox", "delete", "saver");
    await expect.poll(() => tryCli(a, "volume", "delete", "twin@b")).toMatchObject({ code: 0 });
    await cli("volume", "delete", "twin", "kept");
    expect([await a.names("volumes"), await b.names("volumes")]).toEqual([[], []]);
  });

  it("is refused with the reason when its request is wrong", async () => {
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

  it("is still there when its record is lost", async () => {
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
    await cli("volume", "delete", "bare");
  });
});
