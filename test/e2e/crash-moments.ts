/** Kills a daemon at a random moment, and checks the state afterwards. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { seededRandom } from "../../src/domain/index.ts";
import { TestDaemon, frames, waitFor, type Job, type Row } from "../support/daemon.ts";
import { startLayoutRegistry, type LayoutRegistry } from "../support/layout-registry.ts";
import { leftovers } from "../support/leftovers.ts";
import { keepTrial } from "../support/trial.ts";
import { SEED } from "../support/seed.ts";

const random = seededRandom(SEED);

/** Resolves to true when the job enters `phase`, and to false if it ends before. */
async function entersPhase(daemon: TestDaemon, phase: string, submit: () => Promise<Job>) {
  const stream = new AbortController();
  let listens: () => void = () => undefined;
  const listening = new Promise<void>((resolve) => (listens = resolve));
  const entered = (async () => {
    const url = `${daemon.url}/v1/events?types=job`;
    for await (const { event, data } of frames(url, stream.signal)) {
      if (event === "hello") listens();
      const job = data["data"] as Row | undefined;
      if (job?.["phase"] === phase && job["status"] === "RUNNING") return true;
      if (job?.["status"] === "READY" || job?.["status"] === "FAILED") return false;
    }
    return false;
  })();
  await Promise.race([listening, entered]);
  const job = await submit();
  const seen = await entered;
  return { job, seen, close: () => stream.abort() };
}

async function expectNothingLeft(daemon: TestDaemon): Promise<void> {
  let left: string[] = [];
  await waitFor("nothing to be left", async () => {
    left = await leftovers(daemon);
    return left.length === 0;
  }).catch(() => undefined);
  expect(left).toEqual([]);
}

/** Starts the killed daemon again, and checks that nothing was damaged. */
async function survives(daemon: TestDaemon, jobId: string): Promise<Job> {
  await daemon.start();
  const job = await daemon.ended(jobId);
  if (job.status === "FAILED") expect(job.error_message).not.toBe("");
  expect(["READY", "FAILED"]).toContain(job.status);
  const templates = await daemon.items("/v1/templates");
  const template = templates.find((t) => t["template_id"] === job.template_id);
  if (job.status === "READY") expect(template?.["status"]).toBe("READY");
  await expectNothingLeft(daemon);
  return job;
}

/** The phase in which the daemon died, as the next daemon reports it. */
async function phaseAtDeath(daemon: TestDaemon, jobId: string): Promise<string> {
  const lines = await daemon.log(jobId);
  const line = lines.find((text) => text.startsWith("continued in phase "));
  return line?.slice("continued in phase ".length) ?? "ended";
}

/** Deletes the template, and waits until the last of its bytes is gone. */
async function deletesAll(daemon: TestDaemon, job: Job): Promise<void> {
  const { status } = await daemon.request("DELETE", `/v1/templates/${job.template_id}`);
  expect([200, 404]).toContain(status);
  await waitFor("artifact and replica to go", async () => {
    const bytes = await daemon.names("artifacts/sha256");
    return bytes.length === 0 && (await daemon.names("templates")).length === 0;
  });
}

/** Duration of the phase, set by the slow registry, and the latest moment of the kill. */
export const PHASES = [
  { phase: "PULLING", delayMs: 400, rate: Infinity, within: 400 },
  { phase: "UNPACKING", delayMs: 0, rate: 3_000_000, within: 400 },
  { phase: "BUILDING_EXT4", delayMs: 0, rate: Infinity, within: 25 },
  { phase: "GENERATING_JSON", delayMs: 0, rate: Infinity, within: 1.5 },
  { phase: "DISTRIBUTING", delayMs: 0, rate: Infinity, within: 1.5 },
  { phase: "CREATING_TEMPLATE", delayMs: 0, rate: Infinity, within: 1.5 },
  { phase: "SNAPSHOTTING", delayMs: 0, rate: Infinity, within: 1.5 },
  { phase: "REGISTERING", delayMs: 0, rate: Infinity, within: 1.5 },
] as const;

/** A daemon that builds images from a registry, which can be slowed down. */
export class BuildCrashes {
  readonly #dir: string;
  readonly #registry: LayoutRegistry;
  readonly #daemon: TestDaemon;

  private constructor(dir: string, registry: LayoutRegistry, daemon: TestDaemon) {
    this.#dir = dir;
    this.#registry = registry;
    this.#daemon = daemon;
  }

  static async start(): Promise<BuildCrashes> {
    const dir = await mkdtemp(join(tmpdir(), "tc-crash-"));
    const file = (path: string, bytes: number) => ({
      path,
      type: "file" as const,
      content: randomBytes(bytes),
    });
    const many = Array.from({ length: 400 }, (_, i) => file(`small-${i}`, 600));
    const layers = [
      { entries: [file("first", 900_000), ...many] },
      { entries: [file("second", 400_000)] },
    ];
    await assembleOciLayout(dir, { layers, tag: "demo", config: { Cmd: ["/first"] } });
    const registry = await startLayoutRegistry(dir);
    const daemon = await TestDaemon.make("rootfs");
    await daemon.start();
    return new BuildCrashes(dir, registry, daemon);
  }

  async remove(): Promise<void> {
    await this.#daemon.remove();
    await this.#registry.stop();
    await rm(this.#dir, { recursive: true, force: true });
  }

  /** Kills the daemon this often during the phase. */
  async killIn({ phase, delayMs, rate, within }: (typeof PHASES)[number], kills: number) {
    const daemon = this.#daemon;
    const registry = this.#registry;
    const died: string[] = [];
    for (let kill = 0; kill < kills; kill += 1) {
      Object.assign(registry, { delayMs, bytesPerSecond: rate });
      const { job, seen, close } = await entersPhase(daemon, phase, () =>
        daemon.submit({
          source_image_ref: `${registry.host}/demo:demo`,
          writable_layer_size: "64Mi",
        }),
      );
      expect(seen).toBe(true);
      const pause = random() * within;
      if (pause >= 1) await sleep(pause);
      await daemon.kill();
      close();
      Object.assign(registry, { delayMs: 0, bytesPerSecond: Infinity });
      const ended = await survives(daemon, job.job_id);
      died.push(`${await phaseAtDeath(daemon, job.job_id)}→${ended.status}`);
      await deletesAll(daemon, ended);
    }
    console.log(`${phase}: ${died.join(" ")}`);
  }
}

/** A daemon that boots, freezes and restores guests. */
export class GuestCrashes {
  readonly #dir: string;
  readonly #image: string;
  readonly #daemon: TestDaemon;

  private constructor(dir: string, image: string, daemon: TestDaemon) {
    this.#dir = dir;
    this.#image = image;
    this.#daemon = daemon;
  }

  static async start(): Promise<GuestCrashes> {
    const dir = await mkdtemp(join(tmpdir(), "tc-crash-"));
    const { reference } = await assembleDemoImage(dir);
    const daemon = await TestDaemon.make("qemu");
    await daemon.start();
    return new GuestCrashes(dir, reference, daemon);
  }

  async remove(): Promise<void> {
    await this.#daemon.remove();
    await rm(this.#dir, { recursive: true, force: true });
  }

  #submit(): Promise<Job> {
    return this.#daemon.submit({
      source_image_ref: this.#image,
      writable_layer_size: "64Mi",
      exposed_ports: [8080],
      container_overrides: {
        resources: { cpu: "1000m", mem: "128Mi" },
        probe: { port: 8080, path: "/health" },
      },
    });
  }

  /** Kills the daemon this often during the trial boot at its first start. */
  async killInTrial(kills: number): Promise<void> {
    const daemon = this.#daemon;
    for (let kill = 0; kill < kills; kill += 1) {
      await sleep(1 + random() * 300);
      await daemon.kill();
      await daemon.start();
    }
    await waitFor("the trial to end", () =>
      stat(join(daemon.dataDir, "qemu-trial.json")).catch(() => undefined),
    );
    await expectNothingLeft(daemon);
    await keepTrial(daemon.dataDir);
  }

  /** Kills the daemon this often while it boots and freezes a guest. */
  async killInSnapshotting(kills: number): Promise<void> {
    const daemon = this.#daemon;
    const died: string[] = [];
    for (let kill = 0; kill < kills; kill += 1) {
      const { job, seen, close } = await entersPhase(daemon, "SNAPSHOTTING", () => this.#submit());
      expect(seen).toBe(true);
      await sleep(1 + random() * 4_000);
      await daemon.kill();
      close();
      const ended = await survives(daemon, job.job_id);
      died.push(`${await phaseAtDeath(daemon, job.job_id)}→${ended.status}`);
      await deletesAll(daemon, ended);
    }
    console.log(`SNAPSHOTTING with QEMU: ${died.join(" ")}`);
  }

  /** Kills the daemon this often while it restores a sandbox. */
  async killInRestore(kills: number): Promise<void> {
    const daemon = this.#daemon;
    const job = await daemon.ended((await this.#submit()).job_id);
    expect(job).toMatchObject({ status: "READY" });
    let survived = 0;
    for (let kill = 0; kill < kills; kill += 1) {
      const body = { template_id: job.template_id };
      const requested = daemon.request("POST", "/v1/sandboxes", body).catch(() => undefined);
      await sleep(1 + random() * 250);
      await daemon.kill();
      const response = await requested;
      await daemon.start();
      expect(await leftovers(daemon)).toEqual([]);
      const sandboxes = await daemon.items("/v1/sandboxes");
      // Confirmed results are kept. Others exist completely or not at all.
      if (response?.status === 201) expect(sandboxes).toHaveLength(1);
      for (const sandbox of sandboxes) {
        survived += 1;
        expect(sandbox["status"]).toBe("RUNNING");
        await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox["sandbox_id"])}`);
      }
      expect(await leftovers(daemon)).toEqual([]);
    }
    console.log(`restore: ${survived} of ${kills} sandboxes outlived the daemon`);
    await deletesAll(daemon, job);
  }
}
