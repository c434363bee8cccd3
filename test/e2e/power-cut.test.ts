/** What is left after a host has lost its power: deletions, commands' files, and restart policies. */
import { createHash } from "node:crypto";
import { readdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { runShell } from "../support/guest-shell.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { cli } from "../support/web-cluster.ts";
import {
  cutPower,
  daemon,
  flushDisks,
  get,
  until,
  usePowerCutHost,
} from "./setup/power-cut-host.ts";

usePowerCutHost();

describe("a deletion", () => {
  async function deleteAndCutPower(line: string): Promise<void> {
    flushDisks();
    await cli(daemon, line);
    await cutPower();
  }

  it("of a volume lasts", async () => {
    await cli(daemon, "volume create data --size 64MiB");
    await deleteAndCutPower("volume delete data");
    expect(await daemon.items("/v1/volumes")).toEqual([]);
  });

  it("of a snapshot lasts, and so does that of a sandbox", async () => {
    const templates = await daemon.names("templates");
    await cli(daemon, "sandbox run web --id deleted");
    await cli(daemon, "snapshot create deleted --name saved");
    await deleteAndCutPower("snapshot delete saved");
    expect(await daemon.names("templates")).toEqual(templates);
    await deleteAndCutPower("sandbox delete deleted");
    expect(await daemon.names("sandboxes")).not.toContain("deleted");
    expect(await daemon.items("/v1/sandboxes")).toEqual([]);
  });
});

it("keeps an upload, and its deletion", async () => {
  const body = Buffer.alloc(1_024);
  const sha256 = createHash("sha256").update(body).digest("hex");
  const path = `/v1/uploads/${sha256}`;
  const headers = { "content-type": "application/x-tar" };
  expect((await daemon.fetch(daemon.url, path, { method: "PUT", body, headers })).ok).toBe(true);
  await cutPower();
  expect(await daemon.items("/v1/uploads")).toMatchObject([{ sha256 }]);
  expect((await daemon.request("DELETE", path)).status).toBeLessThan(300);
  await cutPower();
  expect(await daemon.items("/v1/uploads")).toEqual([]);
});

describe("the file of a command", () => {
  let disk: SmallDisk;
  beforeAll(async () => void (disk = await SmallDisk.makeForPowerCuts(1024 ** 3)));
  afterAll(() => disk.remove());

  const hashFile = async (path: string) =>
    createHash("md5")
      .update(await readFile(path))
      .digest("hex");

  it.each(["tpl export web -o", "artifact download ARTIFACT --output", "backup", "debug bundle"])(
    "`%s` is whole under its name",
    async (line) => {
      const [artifact] = await daemon.items("/v1/artifacts");
      const path = join(disk.path, line.split(" ")[0]!);
      await cli(daemon, line.replace("ARTIFACT", String(artifact?.["artifact_id"])), path);
      const written = await hashFile(path);
      disk.cutPower();
      expect(await hashFile(path)).toBe(written);
      expect((await readdir(disk.path)).filter((name) => name.endsWith(".part"))).toEqual([]);
    },
  );

  it("neither needs nor touches the name FILE.part", async () => {
    const path = join(disk.path, "again");
    await writeFile(`${path}.part`, "left");
    await cli(daemon, "tpl export web -o", path);
    expect((await stat(path)).size).toBeGreaterThan(0);
    expect(await readFile(`${path}.part`, "utf8")).toBe("left");
  });
});

it("restarts a sandbox by its policy, with what it had synced and with its deadline", async () => {
  await cli(daemon, "sandbox run web --id service --restart on-failure --timeout 1h");
  await cli(daemon, "sandbox run web --id scratch --no-disk-sync");
  const { end_at } = await get("service");
  await runShell(daemon, "service", "echo synced > /note; busybox sync");
  await cutPower();
  await until("service", { status: "RUNNING", restart_count: 1, end_at });
  expect(await runShell(daemon, "service", "cat /note")).toBe("synced\n");
  expect(await daemon.get("/v1/sandboxes/scratch?all=true")).not.toMatchObject({
    status: "RUNNING",
  });
  for (const { sandbox_id } of await daemon.items("/v1/sandboxes?all=true"))
    await cli(daemon, `rm -f ${String(sandbox_id)}`);
});

it.each([
  ["--restart sometimes", "must be no, on-failure[:N], always or unless-stopped"],
  ["--restart always --rm", "--restart cannot be combined with --rm"],
])("refuses %s", async (flags, reason) => {
  expect((await daemon.cli(`sandbox run web ${flags}`.split(" "))).stderr).toContain(reason);
});
