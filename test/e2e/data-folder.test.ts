/** What the API, the command line and the page report of the data folder, compared with `du`. */
import { execFileSync } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import type { StorageList } from "../../src/domain/index.ts";
import { operate } from "../support/customers.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";

const MIB = 1024 ** 2;
const SLOW = { timeout: scaled(120_000) };
const UNITS: Record<string, number> = { B: 1, KiB: 1_024, MiB: MIB, GiB: 1_024 * MIB };

let a: TestDaemon;
let templateId: string;

beforeEach(async () => {
  ({ daemon: a, templateId } = await startWebDaemon());
  return () => a.remove();
});

/** Returns the size of each path. A file counts for the first path that has it. */
const du = (...paths: string[]): number[] =>
  execFileSync("du", ["-s", "-B1", ...paths], { cwd: a.dataDir, encoding: "utf8" })
    .trim()
    .split("\n")
    .map((line) => Number.parseInt(line));

const readStorage = async (query = "") => (await a.get(`/v1/storage${query}`)) as StorageList;

async function readPage(path: string): Promise<string> {
  const page = await a.fetch(a.url, path, { headers: { accept: "text/html" } });
  return (await page.text()).replaceAll(/<[^>]*>/g, " ").replaceAll(/\s+/g, " ");
}

/** Reads the size that follows the words in the text. */
function sizeAfter(words: string, text: string): number {
  const [, amount, unit = ""] = new RegExp(`${words} +([\\d.]+) (\\w+)`).exec(text) ?? [];
  expect(amount, `"${words}" in ${text}`).toBeDefined();
  return Number(amount) * (UNITS[unit] ?? NaN);
}

/** Rounding and the catalog's own writes make the difference. */
const near = (bytes = NaN): unknown =>
  expect.toSatisfy((found: number) => Math.abs(found - bytes) <= bytes / 50, `about ${bytes}`);

const write = (path: string, mib: number) =>
  `busybox head -c ${mib * MIB} /dev/urandom >${path}; busybox sync`;

test("a template's page counts its saved guest, and the base snapshot below", async () => {
  const [folder = 0] = du(`templates/${templateId}.g1`);
  const image = Number((await a.get("/v1/templates/web"))["artifact_disk_bytes"]);
  expect(folder).toBeGreaterThan(10 * image);
  expect(sizeAfter("Disk space:", await readPage("/ui/templates/web"))).toEqual(
    near(folder + image),
  );
});

test("the parts add up to what du reports, with each kind of object", SLOW, async () => {
  for (const [name, mib] of Object.entries({ saved: 3, paused: 4, stopped: 5, running: 6 })) {
    await operate(a, `run -d --name ${name} ${name === "saved" ? "-v data:/data " : ""}web`);
    const path = name === "saved" ? "/data/file" : "/file";
    expect(await a.cli(["exec", name, "sh", "-c", write(path, mib)])).toMatchObject({ code: 0 });
  }
  for (const line of ["rm -f saved", "pause paused", "stop stopped", "run -d --name origin web"])
    await operate(a, line);
  await a.cli(["exec", "origin", "sh", "-c", write("/file", 7)]);
  await operate(a, "snapshot create origin");
  await operate(a, "rm -f origin");
  const steps = [{ type: "run", words: ["sh", "-c", write("/built", 8)] }];
  const build = { stages: [{ template: "web", steps }], cpu: "1", memory: "128Mi" };
  const { body } = await a.request("POST", "/v1/templates/build", build);
  expect(await a.ended(String(body["job_id"]))).toMatchObject({ status: "READY" });

  await expect
    .poll(
      async () => (await readStorage("?refresh=true")).items[0]!.data_folder!.bytes / du(".")[0]!,
    )
    .toBeCloseTo(1, 2);
  const { bytes, parts } = (await readStorage()).items[0]!.data_folder!;
  expect(Object.values(parts).reduce((sum, part) => sum + part)).toBe(bytes);
  const [bases, images] = du("sandboxes/.bases", "artifacts");
  expect(parts).toMatchObject({ base_snapshots: near(bases), images: near(images) });
  const least = {
    saved_guests: 1,
    volumes: 3,
    paused_sandboxes: 4,
    stopped_sandboxes: 5,
    running_sandboxes: 6,
    snapshots: 7,
    build_cache: 8,
  };
  for (const [part, mib] of Object.entries(least)) {
    expect(parts[part], part).toBeGreaterThan(mib * MIB);
    // Each of these has links to a base snapshot, which is far larger.
    expect(parts[part], part).toBeLessThan(50 * MIB);
  }
  expect(parts["other"]).toBeLessThan(bytes / 10);

  const [printed, page] = [await operate(a, "storage"), await readPage("/ui/storage")];
  expect(sizeAfter("the data folder of a takes", printed)).toEqual(near(bytes));
  expect(sizeAfter("Total", page)).toEqual(near(bytes));
  for (const text of [printed, page]) {
    expect(sizeAfter("base snapshots", text)).toEqual(near(bases));
    expect(sizeAfter("saved guests of templates", text)).toEqual(near(parts["saved_guests"]));
    expect(sizeAfter("build cache", text)).toEqual(near(parts["build_cache"]));
  }
});

test("a deletion frees what its confirmation says", SLOW, async () => {
  const source_image_ref = String((await a.get("/v1/templates/web"))["image_info"]).split("@")[0];
  const container_overrides = {
    resources: { cpu: "1000m", mem: "128Mi" },
    probe: { port: 8080, path: "/health" },
  };
  const request = {
    source_image_ref,
    display_name: "second",
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
    container_overrides,
  };
  await a.ended((await a.submit(request)).job_id);
  await operate(a, "gc");
  const confirmation = await readPage("/ui/templates/second/delete");
  const promised = sizeAfter("This frees", confirmation);
  expect(promised).toBeGreaterThan(MIB);
  // The template `web` has the same image and the same base snapshot.
  expect(confirmation).not.toContain("later frees");
  const measure = () => du("templates", "content").reduce((sum, size) => sum + size);
  const before = measure();
  await operate(a, "tpl delete second");
  await expect.poll(() => before - measure(), SLOW).toEqual(near(promised));
});

test(
  "another node's row follows within seconds, and keeps its time after the node's death",
  SLOW,
  async () => {
    const b = await startMember(a, "b");
    onTestFinished(() => b.remove());
    const readRow = async () => (await readStorage()).items[1]!;
    const before = (await readRow()).data_folder!.parts["other"]!;
    // Far less than the change after which a node publishes its fact.
    await writeFile(join(b.dataDir, "unknown"), Buffer.alloc(5 * MIB, 1));
    await expect
      .poll(async () => (await readRow()).data_folder!.parts["other"]! - before, {
        timeout: scaled(10_000),
      })
      .toBeGreaterThanOrEqual(5 * MIB);
    await b.kill();
    const killedAt = Date.now() / 1_000;
    await expect.poll(async () => (await readRow()).last_error, SLOW).toBe("b is down");
    const row = await readRow();
    expect(row).toMatchObject({ mode: "unknown", healthy: false });
    for (const at of [row.last_updated_at, row.data_folder!.measured_at])
      expect(at).toBeLessThan(killedAt);
    const time = new Date(row.last_updated_at * 1_000).toISOString();
    expect(await operate(a, "storage")).toMatch(
      new RegExp(`^b +unknown .* ${time} +b is down`, "m"),
    );
    const page = await (await a.fetch(a.url, "/ui/storage")).text();
    expect(page).toContain(`datetime="${time}"`);
    expect(page).not.toContain("Nearly full");
  },
);
