/**
 * Remembers whether the installed QEMU loads the guests that other QEMUs have saved. QEMU
 * promises nothing about that for `microvm`. A failure may come from a damaged file, so one success
 * outweighs all failures.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { KeyedLock, toQemuRelease, type Log } from "../../../domain/index.ts";
import { replaceFile } from "../../../system/durable.ts";
import { HOST_ARCHITECTURE } from "../../../system/architecture.ts";
import { toResultFile } from "./trial.ts";

const FILE = "qemu-loads.json";
/** Failed loads of one release, after which this daemon makes no more trials. */
const MAX_FAILURES = 3;
/** Also bounds what the versions in a bundle can add to the node's fact. */
const RELEASE = /^\d{1,2}\.\d$/;

const storedSchema = z.object({
  qemu_version: z.string(),
  loads: z.record(z.string(), z.boolean()),
});

export class LoadResults {
  readonly #path: string;
  readonly #version: string;
  readonly #log: Log;
  readonly #lock = new KeyedLock();
  readonly #failures = new Map<string, number>();
  #loads: Record<string, boolean> = {};

  constructor(stateDir: string, qemuVersion: string, log: Log, architecture = HOST_ARCHITECTURE) {
    this.#path = join(stateDir, toResultFile(FILE, architecture));
    this.#version = qemuVersion;
    this.#log = log;
  }

  /** Without the file, or with that of another QEMU, the trials are repeated. */
  async read(): Promise<void> {
    const stored = await readFile(this.#path, "utf8")
      .then((text) => storedSchema.parse(JSON.parse(text)))
      .catch(() => undefined);
    if (stored?.qemu_version === this.#version) this.#loads = stored.loads;
  }

  listUnloadable = (): string[] =>
    Object.keys(this.#loads).filter((release) => !this.#loads[release]);

  /** @param savedBy the version of QEMU that has saved a guest */
  needsTrial(savedBy: string | undefined): boolean {
    const release = toQemuRelease(savedBy);
    return this.#isInDoubt(release) && (this.#failures.get(release) ?? 0) < MAX_FAILURES;
  }

  async note(savedBy: string | undefined, isLoaded: boolean): Promise<void> {
    const release = toQemuRelease(savedBy);
    if (!this.#isInDoubt(release)) return;
    if (!isLoaded) this.#failures.set(release, (this.#failures.get(release) ?? 0) + 1);
    if (this.#loads[release] === isLoaded) return;
    this.#loads[release] = isLoaded;
    this.#log.info(
      `QEMU ${this.#version} ${isLoaded ? "loads" : "cannot load"} guests of QEMU ${release}`,
    );
    const text = `${JSON.stringify({ qemu_version: this.#version, loads: this.#loads })}\n`;
    await this.#lock
      .run(FILE, () => replaceFile(this.#path, text, { mode: 0o600, flush: "none" }))
      .catch((err: unknown) =>
        this.#log.warn("the result of a trial load was not stored", { err }),
      );
  }

  #isInDoubt = (release: string): boolean =>
    RELEASE.test(release) &&
    release !== toQemuRelease(this.#version) &&
    this.#loads[release] !== true;
}
