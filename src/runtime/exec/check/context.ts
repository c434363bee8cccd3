/**
 * Shared state and helpers of the conformance checks: a work folder, instances on demand, and
 * searches for running processes.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { cp, readFile, readdir, readlink, rename, truncate } from "node:fs/promises";
import { get } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { AppError, errorText, type Clock, type GuestSpec } from "../../../domain/index.ts";
import { makeFolders } from "../../../system/durable.ts";
import { probeHttp, awaitReady } from "../../agent/readiness.ts";
import type { Executable } from "../call.ts";
import { toGuestRequest, type VerbResponse, type Capability, type Instance } from "../contract.ts";
import { toInstance } from "../sandbox-folder.ts";
import { measureFiles } from "../snapshot-folder.ts";

export interface CheckGuest extends GuestSpec {
  readonly probe: NonNullable<GuestSpec["probe"]>;
  /** Path at which `GET` returns the guest's note. A query string sets the note first. */
  readonly notePath: string;
}

export interface CheckDeps {
  readonly executable: Executable;
  readonly clock: Clock;
  /** An empty folder for all files of the checks. The caller removes it. */
  readonly dir: string;
  readonly rootfsPath: string;
  readonly guest: CheckGuest;
}

type Ports = VerbResponse<"boot">["instance"]["ports"];
export interface Running {
  readonly instance: Instance;
  readonly ports: Ports;
  readonly pid?: number;
}
export interface Frozen {
  readonly dir: string;
  readonly files: readonly string[];
  readonly description: Readonly<Record<string, number>>;
}

export interface Check {
  readonly id: string;
  readonly rule: string;
  /** The check is skipped unless the executable declares this capability. */
  readonly needs?: Capability;
  /** Rejects when the executable breaks the rule. */
  readonly run: (on: CheckContext) => Promise<unknown>;
}

/** Thrown when the executable breaks the contract. */
export class Violation extends Error {}
/**
 * Thrown when a check could not run because an earlier step failed. The check of that step reports
 * the cause.
 */
export class Unreached extends Error {}

/** Note of the guest at the moment when the template's snapshot is taken. */
export const FROZEN = "frozen";
const HTTP_MS = 10_000;

export class CheckContext {
  readonly executable: Executable;
  readonly clock: Clock;
  readonly dir: string;
  readonly rootfsPath: string;
  readonly guest: CheckGuest;
  /** Duration of the first boot and of the last rollback. */
  bootMs = 0;
  rollbackMs = 0;
  /** Hash of the root filesystem before the first check. */
  rootfsHash = "";
  readonly #instances: Instance[] = [];
  readonly #made = new Map<string, Promise<unknown>>();
  #count = 0;

  constructor(deps: CheckDeps) {
    this.executable = deps.executable;
    this.clock = deps.clock;
    this.dir = deps.dir;
    this.rootfsPath = deps.rootfsPath;
    this.guest = deps.guest;
  }

  async remember(): Promise<void> {
    this.rootfsHash = await this.hashFiles(this.rootfsPath);
  }

  /**
   * Makes something once. If that fails, the caller gets the error, and later callers get
   * `Unreached`.
   */
  #once<T>(name: string, make: () => Promise<T>): Promise<T> {
    const known = this.#made.get(name) as Promise<T> | undefined;
    if (known !== undefined) {
      return known.catch((error: unknown) => {
        throw new Unreached(`there is no ${name}: ${errorText(error)}`);
      });
    }
    const making = make();
    this.#made.set(name, making);
    return making;
  }

  capabilities = (): Promise<readonly string[]> =>
    this.#once("response to capabilities", async () => {
      const response = await this.executable.call("capabilities", {});
      return response.capabilities;
    });

  offers = async (capability: Capability): Promise<boolean> =>
    (await this.capabilities()).includes(capability);

  /** Creates an instance with an empty folder. */
  async instance(): Promise<Instance> {
    const id = `check-${++this.#count}`;
    const instance = toInstance(id, join(this.dir, "instances", id));
    await makeFolders(instance.dir, 0o700);
    this.#instances.push(instance);
    return instance;
  }

  bootRequest = (instance: Instance) => ({
    instance,
    generation: 1,
    template_id: "tpl-check",
    rootfs_path: this.rootfsPath,
    guest: toGuestRequest(this.guest),
  });

  booted = (): Promise<Running> =>
    this.#once("booted guest", async () => {
      const instance = await this.instance();
      const began = this.clock.monotonic();
      const request = this.bootRequest(instance);
      const response = await this.executable.call("boot", request, { dir: instance.dir });
      this.bootMs = this.clock.monotonic() - began;
      this.assertPorts(response.instance.ports);
      return { instance, ...response.instance };
    });

  assertPorts(ports: Ports): void {
    const missing = this.guest.exposedPorts.find((port) => ports[port] === undefined);
    if (missing !== undefined) throw new Violation(`ports has no entry for port ${missing}`);
  }

  /** Waits until the guest responds. */
  async ready({ ports }: Pick<Running, "ports">): Promise<void> {
    const { probe } = this.guest;
    const target = ports[probe.port];
    if (target === undefined) throw new Violation(`ports has no entry for port ${probe.port}`);
    const signal = AbortSignal.timeout(probe.timeoutMs + HTTP_MS);
    await awaitReady(probe, probeHttp(target, probe.path ?? "/"), { clock: this.clock, signal });
  }

  /**
   * Takes a snapshot of a guest whose note is FROZEN, stops the guest, and moves the snapshot's
   * folder.
   */
  template = (): Promise<Frozen> =>
    this.#once("snapshot of a booted guest", async () => {
      const on = await this.booted();
      await this.ready(on);
      await this.note(on, FROZEN);
      const made = await this.freeze(on.instance, false);
      await this.stop(on.instance);
      return made;
    });

  /** Takes a snapshot and then renames its folder, as the daemon does. */
  async freeze(instance: Instance, live: boolean): Promise<Frozen> {
    const dir = join(this.dir, "snapshots", `${++this.#count}`);
    await makeFolders(`${dir}.new`, 0o700);
    const request = { instance, snapshot: { dir: `${dir}.new` }, live };
    const response = await this.executable.call("snapshot", request, { dir: instance.dir });
    await measureFiles(`${dir}.new`, response.files);
    await rename(`${dir}.new`, dir);
    return { dir, files: response.files, description: response.description };
  }

  restoreRequest = (instance: Instance, snapshot: Frozen, generation = 1) => ({
    instance,
    generation,
    snapshot,
    rootfs_path: this.rootfsPath,
    guest: toGuestRequest(this.guest),
  });

  async restore(snapshot: Frozen): Promise<Running> {
    const instance = await this.instance();
    const request = this.restoreRequest(instance, snapshot);
    const response = await this.executable.call("restore", request, { dir: instance.dir });
    this.assertPorts(response.instance.ports);
    return { instance, ...response.instance };
  }

  /** Starts an instance from the template's snapshot. */
  running = async (): Promise<Running> => this.restore(await this.template());

  async stop(instance: Instance): Promise<void> {
    await this.executable.call("stop", { instance }, { dir: instance.dir });
  }

  async listed(...instances: Instance[]) {
    return (await this.executable.call("list", { instances })).instances;
  }

  /** Copies the snapshot and truncates the copy's files to zero bytes. */
  async damaged(snapshot: Frozen): Promise<Frozen> {
    const dir = join(this.dir, "snapshots", `${++this.#count}`);
    await cp(snapshot.dir, dir, { recursive: true });
    for (const name of snapshot.files) await truncate(join(dir, name), 0);
    return { ...snapshot, dir };
  }

  async copied(snapshot: Frozen): Promise<Frozen> {
    const dir = join(this.dir, "snapshots", `${++this.#count}`);
    await cp(snapshot.dir, dir, { recursive: true });
    return { ...snapshot, dir };
  }

  /** Returns the guest's note, after setting it if `word` is given. */
  async note({ ports }: Pick<Running, "ports">, word = ""): Promise<string> {
    const { probe, notePath } = this.guest;
    const at = ports[probe.port];
    if (at === undefined) throw new Violation(`ports has no entry for port ${probe.port}`);
    const path = word === "" ? notePath : `${notePath}?${word}`;
    return (await getText({ ...at, path })).trim();
  }

  async assertNote(on: Pick<Running, "ports">, expected: string, when: string): Promise<void> {
    await this.ready(on);
    const found = await this.note(on);
    if (found === expected) return;
    throw new Violation(`${when} the note is ${JSON.stringify(found)}, not ${expected}`);
  }

  /**
   * Finds processes whose working directory, command line or environment contains the folder's
   * path.
   */
  async findProcesses(dir: string): Promise<number[]> {
    const found: number[] = [];
    for (const name of await readdir("/proc")) {
      if (!/^\d+$/.test(name) || Number(name) === process.pid) continue;
      const cwd = await readlink(`/proc/${name}/cwd`).catch(() => "");
      const command = await readFile(`/proc/${name}/cmdline`, "utf8").catch(() => "");
      const environment = await readFile(`/proc/${name}/environ`, "utf8").catch(() => "");
      if ([cwd, command, environment].some((text) => text.includes(dir))) found.push(Number(name));
    }
    return found;
  }

  /**
   * Fails if processes of the folder remain. Waits first, because killed processes may take a
   * moment to go.
   */
  async assertNoProcess(dir: string, when: string): Promise<void> {
    let left = await this.findProcesses(dir);
    for (let tries = 150; left.length > 0 && tries > 0; tries--) {
      await this.clock.sleep(20);
      left = await this.findProcesses(dir);
    }
    if (left.length > 0) throw new Violation(`${when} processes are left: ${left.join(", ")}`);
  }

  /** SHA-256 of a file, or of several files in order. */
  async hashFiles(...paths: string[]): Promise<string> {
    const hash = createHash("sha256");
    for (const path of paths) {
      for await (const part of createReadStream(path)) hash.update(part as Buffer);
    }
    return hash.digest("hex");
  }

  /** Stops all instances of the checks through the executable. Errors are ignored. */
  async clear(): Promise<void> {
    for (const instance of this.#instances) await this.stop(instance).catch(() => undefined);
  }

  /**
   * Kills processes that remain even after `clear`, so that a faulty executable leaves none behind.
   */
  async killLeft(): Promise<void> {
    for (const pid of await this.findProcesses(this.dir)) {
      try {
        process.kill(pid, "SIGKILL");
      } catch {
        // It has ended in the meantime.
      }
    }
  }
}

function getText(at: { host: string; port: number; path: string }): Promise<string> {
  return new Promise((resolve, reject) => {
    // A guest's server may end its lines with LF only.
    const options = { ...at, agent: false, insecureHTTPParser: true, timeout: HTTP_MS };
    const requested = get(options, (response) => void text(response).then(resolve, reject));
    requested.once("timeout", () => requested.destroy(new Error("the guest does not respond")));
    requested.once("error", (cause) =>
      reject(new AppError("guest_probe_failed", "the guest does not return its note", { cause })),
    );
  });
}
