/** A worker's view of the QEMUs that the main thread has found and tried. */
import {
  AppError,
  EMULATION_HINT,
  describeUnrun,
  isAppError,
  toQemuRelease,
  type ComponentVersions,
} from "../../../domain/index.ts";
import type { GuestAssets } from "../../guest/guest-assets.ts";
import { GuestVersions } from "./guest-versions.ts";
import type { TriedQemu } from "./host.ts";
import type { Accelerator, MachineType } from "../machines/machine-type.ts";
import { findMachineType } from "../machines/machine-types.ts";

export type SentTrials = readonly (readonly [string, Omit<TriedQemu, "versions"> | Error])[];

export interface TrialSource {
  /** Undefined when the results are those of this worker's last call. */
  awaitTrials(): Promise<SentTrials | undefined>;
  readAssets(architecture?: string): Promise<GuestAssets>;
  needsTrialLoad(saved: ComponentVersions): Promise<boolean>;
  noteLoad(architecture: string, savedBy: string | undefined, isLoaded: boolean): Promise<void>;
  /** Repeats the trial of an architecture that uses KVM. */
  doubtKvm(architecture: string): Promise<void>;
}

export interface UsableQemu extends Omit<TriedQemu, "found"> {
  readonly type: MachineType;
  readonly program: string;
  /** @param savedBy the version of QEMU that has saved the guest */
  readonly noteLoad: (savedBy: string | undefined, isLoaded: boolean) => Promise<void>;
  /** Call this with the error of a QEMU that did not start. */
  readonly noteFailure: (error: unknown) => Promise<void>;
}

/** `/dev/kvm` may open and create no VM, as while another hypervisor has the processor. */
const isKvmFailure = (error: unknown): boolean =>
  isAppError(error) && String(error.meta["qemu"]).includes("failed to initialize kvm");

export const notRunHere = (architecture: string): AppError =>
  new AppError("driver_unavailable", `this node ${describeUnrun(architecture)}`, {
    meta: { hint: EMULATION_HINT },
  });

export class TriedQemus {
  readonly readAssets: TrialSource["readAssets"];
  readonly needsTrialLoad: TrialSource["needsTrialLoad"];
  readonly #source: TrialSource;
  readonly #isNested: boolean;
  /** By architecture, the preferred one first. */
  #results = new Map<string, UsableQemu | Error>();

  constructor(source: TrialSource, isNested: boolean) {
    this.#source = source;
    this.#isNested = isNested;
    this.readAssets = (architecture) => source.readAssets(architecture);
    this.needsTrialLoad = (saved) => source.needsTrialLoad(saved);
  }

  /** @throws AppError driver_unavailable; so does the returned function */
  async awaitTrials(): Promise<(architecture?: string) => UsableQemu> {
    const sent = await this.#source.awaitTrials();
    if (sent !== undefined) {
      const toUsable = (trial: SentTrials[number][1]) =>
        trial instanceof Error ? trial : this.#toUsable(trial);
      this.#results = new Map(sent.map(([architecture, trial]) => [architecture, toUsable(trial)]));
    }
    const results = this.#results;
    const [preferred = ""] = results.keys();
    return (architecture = preferred) => {
      const result = results.get(architecture) ?? notRunHere(architecture);
      if (result instanceof Error) throw result;
      return result;
    };
  }

  /** Emulation needs more memory, so its limits suit all VMs, also while QEMU is missing. */
  async findAccelerator(): Promise<Accelerator> {
    if (this.#results.size === 0) await this.awaitTrials().catch(() => undefined);
    const [only, other] = this.#results.values();
    const isKnown = only !== undefined && !(only instanceof Error) && other === undefined;
    return isKnown ? only.chosen.accelerator : "tcg";
  }

  #toUsable({ found, chosen }: Omit<TriedQemu, "versions">): UsableQemu {
    const { architecture, program, qemuVersion } = found;
    return {
      program,
      chosen,
      type: findMachineType(architecture),
      versions: new GuestVersions(found, chosen, this.#isNested),
      noteLoad: async (savedBy, isLoaded) => {
        if (toQemuRelease(savedBy) === toQemuRelease(qemuVersion)) return;
        await this.#source.noteLoad(architecture, savedBy, isLoaded);
      },
      noteFailure: async (error) => {
        if (isKvmFailure(error)) await this.#source.doubtKvm(architecture);
      },
    };
  }
}
