/** Shows that each check of the chaos run notices its violation, on what a real daemon shows. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { TestDaemon, waitFor, type Job } from "../support/daemon.ts";
import { referenceDriver } from "../support/exec-driver.ts";
import { assembleOciLayout } from "../support/oci-image.ts";
import { ALLOWED, growth, violations } from "./checks.ts";
import { Dice } from "../support/dice.ts";
import { FAULT_NAMES, flipBit, isFatal } from "./faults.ts";
import { HOSTS, WatchedDaemon, weigh, weighedExecutable } from "./fleet.ts";
import { ABSENT, Ledger, PRESENT } from "./ledger.ts";
import { planRounds } from "./plan.ts";
import { inspectNode, type Sight } from "./sight.ts";

let dir: string;
let daemon: TestDaemon;
let job: Job;
let good: Sight;

function details(): Ledger {
  const ledger = new Ledger();
  ledger.jobs.set(job.job_id, job.template_id);
  ledger.templates.note(job.template_id, PRESENT, "done");
  ledger.labels.note(job.template_id, "m1", "done");
  ledger.tags.note("stable", job.template_id, "done");
  ledger.sandboxes.note("sb-1", "RUNNING", "done");
  ledger.homes.set("sb-1", "n");
  ledger.bases.set("sb-1", job.template_id);
  return ledger;
}

const inspectAgain = () =>
  waitFor("a whole look", () => inspectNode(daemon).catch(() => undefined));

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-checks-"));
  const entries = [{ path: "data", type: "file" as const, content: Buffer.from("data") }];
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries }], tag: "demo" });
  const flags = ["--node-id", "n", "--exec-driver", await referenceDriver(dir)];
  flags.push("--p2p-listen", "/ip4/127.0.0.1/tcp/0");
  daemon = await TestDaemon.make("exec", flags, { main: await weighedExecutable(dir) });
  await daemon.start();
  job = await daemon.submit({
    source_image_ref: `oci:${dir}/image:demo`,
    writable_layer_size: "16Mi",
    labels: { mark: "m1" },
    exposed_ports: [8080],
    container_overrides: { probe: { port: 8080, path: "/" } },
  });
  const { template_id } = await daemon.ended(job.job_id);
  await daemon.request("PUT", "/v1/tags/stable", { template_id });
  await daemon.request("POST", "/v1/sandboxes", { template_id, sandbox_id: "sb-1" });
  await waitFor("all checks to hold", async () => {
    good = await inspectAgain();
    return violations([good], details()).length === 0;
  });
});

afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

const each = (list: "templates" | "tags" | "jobs" | "sandboxes", change: object) => ({
  [list]: good[list].map((one) => ({ ...one, ...change })),
});
const without = (folder: string) => ({ files: good.files.filter((f) => !f.startsWith(folder)) });

describe("the checks", () => {
  it.each<[RegExp, () => Partial<Sight>]>([
    [/lost: n: record tpl-\w+ is absent/, () => ({ templates: [] })],
    [/lost: n: tpl-\w+ is FAILED/, () => each("templates", { status: "FAILED" })],
    [/lost: .* is m0, not m1/, () => each("templates", { labels: { mark: "m0" } })],
    [/lost: n: tag stable is absent/, () => ({ tags: [] })],
    [/lost: n: job/, () => ({ jobs: [] })],
    [/lost: n: sandbox sb-1 is STOPPED/, () => each("sandboxes", { status: "STOPPED" })],
    [/deleted: n: the artifact of/, () => ({ artifacts: [] })],
    [/deleted: .* has no root filesystem/, () => without("artifacts")],
    [/deleted: n: the READY replica.*\n.*sb-1 runs on/, () => without("templates")],
    [/deleted: .*, which a sandbox uses/, () => without("artifacts")],
    [/deleted: n: the record of/, () => ({ templates: [] })],
    [/deleted: n: sb-1 has no files/, () => without("sandboxes")],
    [/unrepaired: .* has the holders n$/m, () => each("templates", { copies: 2 })],
    [
      /unrepaired: n: this holder of .* has no copy/,
      () => ({ ...each("templates", { copies: 1 }), ...without("artifacts") }),
    ],
    [/stuck: n: the daemon is not ready/, () => ({ isReady: false })],
    [/stuck: n: job/, () => each("jobs", { status: "RUNNING" })],
    [/stuck: .* is DELETING/, () => each("templates", { status: "DELETING" })],
    [/stuck: n: sb-1 is STARTING/, () => each("sandboxes", { status: "STARTING" })],
    [/stuck: n: sb-1 is RUNNING without/, () => ({ pids: [] })],
    [/unequal: n: state hashes/, () => ({ cluster: { ...good.cluster, state_hash: "0" } })],
    [/unequal: n: tags/, () => each("tags", { updated_at: "" })],
    [/leaked: n: artifact rfs-/, () => ({ templates: [], sandboxes: [] })],
    [/leaked: n: descriptor/, () => ({ descriptors: ["/data/a (deleted)"] })],
  ])("report %s", (expected, change) => {
    expect(violations([good, { ...good, ...change() }], details()).join("\n")).toMatch(expected);
  });

  it("allow both results of a deletion without a response, and one of a confirmed deletion", () => {
    const ledger = details();
    ledger.tags.note("stable", ABSENT, "unknown");
    for (const sight of [good, { ...good, tags: [] }]) {
      expect(violations([sight], ledger)).toEqual([]);
    }
    ledger.tags.note("stable", ABSENT, "done");
    expect(violations([good], ledger).join()).toMatch(/tag stable is tpl-\w+, not absent/);
  });

  it("find a stray file, a stray process and a flipped bit", async () => {
    const stray = spawn("sleep", ["600"], { cwd: join(daemon.dataDir, "work") });
    await once(stray, "spawn");
    await writeFile(join(daemon.dataDir, "work/stray"), "");
    const [hex = ""] = await daemon.names("artifacts/sha256");
    await flipBit(join(daemon.dataDir, "artifacts/sha256", hex, "rootfs.ext4"), 9_000);
    const found = violations([await inspectAgain()], details());
    stray.kill();
    expect(found).toContain(`damaged: n: artifact ${hex}`);
    expect(found).toContain(`leaked: n: process ${stray.pid}`);
    expect(found).toContain("leaked: n: work/stray");
  });

  it("notice growing memory and descriptors", async () => {
    const { heapUsed: liveBytes, rss: residentBytes } = await weigh(daemon, dir);
    const use = { liveBytes, residentBytes, descriptors: good.descriptors.length };
    expect(growth("n", use, use)).toEqual([]);
    for (const what of ["liveBytes", "residentBytes", "descriptors"] as const) {
      const grown = { ...use, [what]: use[what] + ALLOWED[what] + 1 };
      expect(growth("n", use, grown).join()).toContain(`leaked: n: ${what} grew`);
    }
  });

  it("distinguish a planned exit of a daemon from an unplanned one", async () => {
    const watched = new WatchedDaemon(daemon);
    await watched.kill();
    await watched.start();
    await daemon.kill();
    expect(watched.exits).toEqual(["SIGKILL"]);
    await daemon.start();
  });
});

describe("a seed", () => {
  const plan = (seed: number) => {
    const rounds = planRounds(new Dice(seed), FAULT_NAMES);
    return Array.from({ length: 40 }, () => rounds.next().value).flat();
  };

  it("decides the faults, has every kind, and lets one daemon run throughout", () => {
    expect(plan(1)).toEqual(plan(1));
    expect(plan(1)).not.toEqual(plan(2));
    const first = plan(1).slice(0, FAULT_NAMES.length);
    expect(new Set(first.map(({ name }) => name))).toEqual(new Set(FAULT_NAMES));
    const restarted = plan(1).flatMap(({ name, host }) => (isFatal(name) ? [host] : []));
    expect(new Set(restarted).size).toBe(HOSTS - 1);
  });
});
