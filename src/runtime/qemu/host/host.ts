/**
 * The host's requirements for guests: QEMU, the guest assets, and the accelerator that a trial boot
 * has proved to work. Some may be missing for a while, for example during a package upgrade. The
 * driver then reports that, keeps running guests, and continues as soon as they are back.
 */
import { statSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import {
  type AcceleratorSetting,
  AppError,
  type Clock,
  type ComponentVersions,
  type DriverProbe,
  type KvmDiagnosis,
  type Log,
  MIN_GUEST_MEMORY_MIB,
  OLD_QEMU,
  backoffMs,
  describeArchitecture,
  describeOldQemu,
  errorText,
  isOlderQemu,
} from "../../../domain/index.ts";
import { HOST_ARCHITECTURE } from "../../../system/architecture.ts";
import { readGuestAssets, type GuestAssets } from "../../guest/guest-assets.ts";
import { GuestVersions } from "./guest-versions.ts";
import { SEARCH_PATH } from "../process/launcher.ts";
import { LoadResults } from "./load-results.ts";
import {
  KvmMissing,
  MAX_PROBLEM_LENGTH,
  chooseAccelerator,
  describeKvmWait,
  diagnoseHost,
  mayOpenKvm,
  type Chosen,
} from "./trial.ts";
import { adviseOnQemu, readOsRelease } from "../../../system/package-advice.ts";

/** Minimum time between two searches for a missing QEMU, however often callers ask. */
const SEARCH_INTERVAL_MS = 2_000;
/** Time until KVM is tried again after it could be opened but booted no guest. */
const TRY_AGAIN_MS = 10 * 60_000;
/** Time until a trial is repeated that has ended with an error. */
const RETRY_MS = 60_000;
/** Pauses between the trials of a host that waits for KVM. */
const KVM_RETRY = { firstMs: 2_000, maxMs: 60_000 };
/** Each of those trials gets twice the time of the last, up to this multiple of the setting. */
const MAX_TRIAL_FACTOR = 8;

export interface FoundQemu {
  readonly architecture: string;
  readonly program: string;
  readonly qemuVersion: string;
  /** Changes when a package update replaces the program. */
  readonly fileId: string;
  /** Content of this host's `/proc/cpuinfo`. */
  readonly cpuinfo: string;
  readonly assets: GuestAssets;
}

/** Blank while the program is missing. Each start asks, and a synchronous call costs the least. */
function readFileId(program: string): string {
  for (const folder of SEARCH_PATH.split(":")) {
    try {
      const file = statSync(join(folder, program), { throwIfNoEntry: false });
      if (file !== undefined) return `${file.dev} ${file.ino} ${file.ctimeMs}`;
    } catch {
      // A VM could not run the program from this folder either.
    }
  }
  return "";
}

/**
 * Memory layers are stored and mapped in pages of 4 KiB.
 * @param smaps content of `/proc/self/smaps`
 */
export function assertPageSize(smaps: string): void {
  const [, kib = "4"] = /^KernelPageSize:\s*(\d+) kB/m.exec(smaps) ?? [];
  if (kib === "4") return;
  throw new AppError(
    "driver_unavailable",
    `sandboxes need a host kernel with pages of 4 KiB, in which their memory is saved; this kernel has ${kib} KiB`,
  );
}

/**
 * Checks that the host's QEMU can be run, and has the machine type of our guests.
 * @returns the version of QEMU
 * @throws AppError driver_unavailable, with advice for this distribution
 */
async function checkProgram(program: string, architecture: string): Promise<string> {
  const run = (...args: string[]) => execa(program, args, { reject: false, timeout: 10_000 });
  const toError = async (what: string) =>
    new AppError(
      "driver_unavailable",
      `${program} ${what}: ${adviseOnQemu(await readOsRelease(), architecture)}`,
    );
  const [about, machines] = await Promise.all([run("--version"), run("-machine", "help")]);
  const version = /version (\S+)/.exec(about.stdout)?.[1];
  if (about.failed || version === undefined) throw await toError("cannot be run");
  if (isOlderQemu(version))
    throw new AppError("driver_unavailable", describeOldQemu(program, version), {
      meta: { reason: OLD_QEMU },
    });
  const { machine } = describeArchitecture(architecture);
  // A listing that has failed, as on an overloaded host, proves nothing.
  if (!machines.failed && !machines.stdout.includes(`\n${machine} `))
    throw await toError(`${version} lacks the machine type ${machine}`);
  return version;
}

/** @throws AppError driver_unavailable or guest_assets_missing, with advice on how to fix it */
export async function findQemu(
  guestDir: string,
  architecture = HOST_ARCHITECTURE,
): Promise<FoundQemu> {
  describeArchitecture(HOST_ARCHITECTURE);
  assertPageSize(await readFile("/proc/self/smaps", "utf8").catch(() => ""));
  const program = `qemu-system-${describeArchitecture(architecture).uname}`;
  const fileId = readFileId(program);
  const qemuVersion = await checkProgram(program, architecture);
  // VMs do not get the daemon's PATH.
  if (fileId === "") {
    const what = `${program} is not in ${SEARCH_PATH}: link it into one of these folders`;
    throw new AppError("driver_unavailable", what);
  }
  // QEMU comes first, because `guest install` is of no use on a host that cannot get QEMU.
  const assets = await readGuestAssets(guestDir, architecture);
  const cpuinfo = await readFile("/proc/cpuinfo", "utf8");
  return { architecture, program, qemuVersion, fileId, cpuinfo, assets };
}

export interface HostDeps {
  readonly architecture: string;
  readonly guestDir: string;
  /** Folder in which the result of the trial boot is stored. */
  readonly stateDir: string;
  /** Time limit of a trial boot. */
  readonly trialMs: number;
  readonly accelerator: AcceleratorSetting;
  readonly kvmDevice?: string;
  /** Name of QEMU's CPU model for guests. */
  readonly cpu: string;
  readonly isNested?: boolean;
  readonly clock: Clock;
  readonly log: Log;
  /**
   * The versions that this node last reported. Other nodes keep using them while QEMU is missing.
   */
  readonly lastVersions?: ComponentVersions;
  /** Called when a trial has ended. */
  readonly onTried: () => void;
}

/** QEMU after its trial boot. */
export interface TriedQemu {
  readonly found: FoundQemu;
  readonly chosen: Chosen;
  readonly versions: GuestVersions;
}

/** QEMU and the assets, with the trial boot that chooses the accelerator. */
interface Present extends FoundQemu {
  /** May take seconds: the first boot of a guest waits for it, but the daemon's start does not. */
  readonly trial: Promise<TriedQemu>;
  readonly loads: LoadResults;
  tried?: TriedQemu;
  /** The error with which the trial has ended. */
  failure?: string;
  /** Monotonic time of the trial. */
  readonly triedMs: number;
}

interface KvmWait {
  readonly error: KvmMissing;
  /** Those with which KVM has last worked, so that no saved guest counts as stale. */
  readonly versions: GuestVersions | undefined;
  /** Trials in a row that have failed although `/dev/kvm` opened. */
  readonly failures: number;
  /** Monotonic time of the last failure. */
  readonly failedMs: number;
}

const UNKNOWN = { guest_image_version: "", agent_version: "", kernel_version: "", extra: {} };

export class QemuHost {
  readonly #deps: HostDeps;
  readonly #closing: AbortSignal;
  #present: Present | undefined;
  #missing: AppError | undefined;
  #assets: GuestAssets | undefined;
  #searching: Promise<void> | undefined;
  #again: Promise<void> | undefined;
  #searchedAt: number;
  #hasKvmWorked: boolean;
  /** KVM has failed since the stored result of a trial. */
  #isInDoubt = false;
  #wait: KvmWait | undefined;

  /** @param found QEMU and the guest assets, or why guests cannot be started now */
  constructor(deps: HostDeps, found: FoundQemu | AppError, closing: AbortSignal) {
    this.#deps = deps;
    this.#closing = closing;
    this.#searchedAt = deps.clock.monotonic();
    this.#hasKvmWorked = deps.lastVersions?.extra["accelerator"] === "kvm";
    if (found instanceof AppError) this.#missing = found;
    else this.#take(found);
  }

  #take({ architecture, program, qemuVersion, fileId, cpuinfo, assets }: FoundQemu): void {
    const { log, clock, stateDir } = this.#deps;
    const found = { architecture, program, qemuVersion, fileId, cpuinfo, assets };
    const loads = new LoadResults(stateDir, qemuVersion, log, architecture);
    const trial = loads.read().then(() => this.#try(found));
    const present: Present = { ...found, trial, loads, triedMs: clock.monotonic() };
    this.#present = present;
    this.#missing = undefined;
    this.#assets = found.assets;
    void trial
      .then(
        (tried) => {
          present.tried = tried;
          if (this.#present === present) this.#noteResult(tried);
        },
        (error: unknown) => {
          present.failure = errorText(error).slice(0, MAX_PROBLEM_LENGTH);
          if (this.#closing.aborted || this.#present !== present) return;
          if (error instanceof KvmMissing) this.#waitForKvm(found, error);
          else log.error("the trial boot failed", { err: error });
        },
      )
      .finally(this.#deps.onTried);
  }

  #noteResult({ chosen }: TriedQemu): void {
    if (this.#wait !== undefined) this.#deps.log.info("KVM works, and guests are started again");
    this.#hasKvmWorked = chosen.accelerator === "kvm";
    this.#isInDoubt = false;
    this.#wait = undefined;
  }

  #waitForKvm(found: FoundQemu, error: KvmMissing): void {
    const { clock, log, isNested = false } = this.#deps;
    if (this.#wait?.error.message !== error.message)
      log.error("no guest is started or resumed until KVM works", { reason: error.message });
    const { cpu, hasKvm } = error;
    this.#isInDoubt = true;
    this.#wait = {
      error,
      versions: cpu && new GuestVersions(found, { accelerator: "kvm", cpu }, isNested),
      failures: hasKvm ? (this.#wait?.failures ?? 0) + 1 : 0,
      failedMs: clock.monotonic(),
    };
  }

  /** Call this when QEMU could not use KVM. Starts wait for the new trial. */
  doubtKvm(): void {
    const present = this.#present;
    if (present?.tried?.chosen.accelerator !== "kvm" || this.#closing.aborted) return;
    this.#isInDoubt = true;
    this.#take(present);
  }

  async #try(found: FoundQemu): Promise<TriedQemu> {
    const trialMs =
      this.#deps.trialMs * Math.min(MAX_TRIAL_FACTOR, 2 ** (this.#wait?.failures ?? 0));
    const known = { hasKvmWorked: this.#hasKvmWorked, isInDoubt: this.#isInDoubt, trialMs };
    const chosen = await chooseAccelerator({ ...this.#deps, ...found, ...known }, this.#closing);
    const versions = new GuestVersions(found, chosen, this.#deps.isNested === true);
    return { found, chosen, versions };
  }

  needsTrialLoad = ({ extra }: ComponentVersions): boolean =>
    this.#present?.loads.needsTrial(extra["qemu_version"]) ?? true;

  /** @param savedBy the version of QEMU that has saved the guest */
  async noteLoad(savedBy: string | undefined, isLoaded: boolean): Promise<void> {
    await this.#present?.loads.note(savedBy, isLoaded);
  }

  /** Why no guest can be started, as of the last check. Undefined when guests can be started. */
  failure(): string | undefined {
    if (this.#missing !== undefined) return errorText(this.#missing);
    return this.kvmProblem() ?? this.#present?.tried?.versions.bootProblem;
  }

  /** Why this host waits for KVM. Undefined if it does not. */
  kvmProblem(): string | undefined {
    const wait = this.#wait;
    if (wait === undefined) return undefined;
    const diagnosis = this.diagnose();
    return diagnosis && describeKvmWait(wait.error.hasWorked, diagnosis);
  }

  /** Why guests do not run with KVM. Undefined if they do, and until the first trial has ended. */
  diagnose(): KvmDiagnosis | undefined {
    const present = this.#present;
    if (present === undefined || present.tried?.chosen.accelerator === "kvm") return undefined;
    const result = present.tried?.chosen ?? this.#wait?.error;
    if (result !== undefined)
      return diagnoseHost({ ...this.#deps, ...present }, result.trialProblem);
    if (present.failure === undefined) return undefined;
    return {
      cause: `no trial guest could be booted: ${present.failure}`,
      remedy: "see the daemon's log; the daemon repeats the trial every minute",
    };
  }

  /** Describes QEMU without waiting for the trial boot. */
  detail(): string {
    if (this.#present === undefined) return this.failure() ?? "";
    const { tried, qemuVersion } = this.#present;
    const cause = this.kvmProblem() ?? this.diagnose()?.cause;
    if (tried === undefined)
      return `QEMU ${qemuVersion}; ${cause ?? "a trial guest is being booted"}`;
    return cause === undefined
      ? `QEMU ${qemuVersion} with kvm: a trial guest booted with it`
      : `QEMU ${qemuVersion} with tcg: emulation, because ${cause}`;
  }

  /** Undefined until a trial boot has chosen the accelerator. */
  get accelerator(): Chosen["accelerator"] | undefined {
    return this.#present?.tried?.chosen.accelerator;
  }

  /** True until the trial boot has ended, while its guest may be running. */
  get isTrying(): boolean {
    if (this.#again !== undefined) return true;
    return (
      this.#present !== undefined &&
      this.#present.tried === undefined &&
      this.#present.failure === undefined
    );
  }

  async probe(): Promise<DriverProbe> {
    try {
      const { accelerator } = (await this.chosen()).chosen;
      return { available: true, accelerator, detail: this.detail() };
    } catch (error) {
      this.#deps.log.debug("the driver is not available", { err: error });
      const failure = this.failure();
      if (failure !== undefined) return { available: false, detail: failure };
      const version = this.#present?.qemuVersion ?? "";
      return { available: false, detail: `QEMU ${version} could not boot a trial guest` };
    }
  }

  /**
   * Repeats the trial when this host's access to KVM has changed, and now and then when KVM could
   * be opened but failed. In the second case the last result stays in use until there is a new one.
   */
  #recheck(): void {
    const { clock, log } = this.#deps;
    const present = this.#present;
    if (present === undefined || this.#closing.aborted) return;
    if (present.failure !== undefined && this.#isRetryDue(present)) this.#take(present);
    if (present.tried === undefined) return;
    const { accelerator, hasKvm } = present.tried.chosen;
    if (mayOpenKvm(this.#deps, present.architecture) !== hasKvm) {
      log.info("this host's access to KVM has changed", { had_kvm: hasKvm });
      if (this.#present === present) this.#take(present);
      return;
    }
    const isDue = clock.monotonic() - present.triedMs >= TRY_AGAIN_MS;
    if (!hasKvm || accelerator === "kvm" || !isDue || this.#again !== undefined) return;
    this.#again = this.#try(present.tried.found)
      .then(
        (tried) => {
          const triedMs = clock.monotonic();
          const trial = Promise.resolve(tried);
          if (this.#present !== present) return;
          this.#present = { ...present, trial, tried, triedMs };
          this.#noteResult(tried);
          this.#deps.onTried();
        },
        (error: unknown) => log.debug("another trial boot failed", { err: error }),
      )
      .finally(() => (this.#again = undefined));
  }

  #isRetryDue({ architecture, triedMs }: Present): boolean {
    const now = this.#deps.clock.monotonic();
    if (this.#wait === undefined) return now - triedMs >= RETRY_MS;
    const { error, failures, failedMs } = this.#wait;
    if (mayOpenKvm(this.#deps, architecture) !== error.hasKvm) return true;
    return error.hasKvm && now - failedMs >= backoffMs(KVM_RETRY, failures);
  }

  /** Searches for QEMU again if it was missing, or if a package update has replaced it. */
  async #search(): Promise<void> {
    const { clock, guestDir, log } = this.#deps;
    const present = this.#present;
    const isDue =
      present === undefined
        ? clock.monotonic() - this.#searchedAt >= SEARCH_INTERVAL_MS
        : !["", present.fileId].includes(readFileId(present.program));
    if (!isDue || this.#closing.aborted) return;
    this.#searching ??= findQemu(guestDir, this.#deps.architecture)
      .then(
        (found) => {
          if (this.#closing.aborted) return;
          log.info(present ? "QEMU was replaced" : "QEMU is available again", {
            version: found.qemuVersion,
          });
          this.#take(found);
        },
        (error: unknown) => {
          if (present === undefined && error instanceof AppError) this.#missing = error;
        },
      )
      .finally(() => {
        this.#searchedAt = clock.monotonic();
        this.#searching = undefined;
      });
    await this.#searching;
  }

  /** @throws AppError driver_unavailable */
  async chosen(): Promise<TriedQemu> {
    await this.#search();
    this.#recheck();
    const present = this.#present;
    if (present === undefined) {
      const what = `no guest can be started now: ${this.failure() ?? ""}`;
      throw new AppError("driver_unavailable", what, { cause: this.#missing });
    }
    // Further trials of a KVM that hangs take long, and no request should wait for them.
    if (this.#wait?.error.hasKvm === true) throw this.#wait.error;
    try {
      return await present.trial;
    } catch (cause) {
      if (cause instanceof KvmMissing) throw cause;
      throw new AppError("driver_unavailable", "no trial guest could be booted", { cause });
    }
  }

  /** Resolves when no search or trial boot is in progress. */
  async settled(): Promise<void> {
    await this.#searching;
    await this.#again;
    await this.#present?.trial.catch(() => undefined);
  }

  /**
   * Reads the assets from disk each time, because `guest install --refresh` replaces them while the
   * daemon runs.
   */
  assets(): Promise<GuestAssets> {
    return readGuestAssets(this.#deps.guestDir, this.#deps.architecture);
  }

  /** Does not wait for the trial boot: until it has ended, accelerator and CPU are blank. */
  async versions(): Promise<ComponentVersions> {
    await this.#search();
    this.#recheck();
    if (this.#present === undefined) return this.#deps.lastVersions ?? UNKNOWN;
    // Without assets no guest can boot; other nodes then keep seeing the last known versions.
    this.#assets = await this.assets().catch(() => this.#assets);
    const { qemuVersion, tried, loads } = this.#present;
    const wait = this.#wait;
    const versions = tried?.versions ?? wait?.versions;
    const { min_memory_mib = 0 } = this.#assets?.record ?? {};
    const untried = {
      qemu_version: qemuVersion,
      machine: describeArchitecture(this.#deps.architecture).machine,
      cpu_model: "",
      // The next daemon reads from the node's fact that KVM has worked.
      accelerator: wait?.error.hasWorked === true ? "kvm" : "",
    };
    return {
      ...UNKNOWN,
      ...this.#assets?.versions,
      extra: versions?.published ?? untried,
      guest_support: {
        cpu_models: [],
        ...versions?.support,
        ...(min_memory_mib > MIN_GUEST_MEMORY_MIB && { min_memory_mib }),
        ...(wait !== undefined && { waits_for_kvm: true }),
        unloadable_qemu: loads.listUnloadable(),
      },
    };
  }
}
