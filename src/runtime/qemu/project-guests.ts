/**
 * Keeps the guests of projects off a host that isolates them less than its operator has chosen.
 * Every call by which a guest begins to run passes here, before the driver has changed anything.
 */
import {
  AppError,
  findProjectRefusal,
  getArchitecture,
  untilAborted,
  type AcceleratorSetting,
  type GuestSpec,
  type ProjectRefusal,
  type RuntimeDriver,
  type WeakIsolation,
} from "../../domain/index.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";
import type { QemuHost } from "./host/host.ts";

export interface IsolationSettings {
  readonly accelerator: AcceleratorSetting;
  readonly allowedWeakIsolation?: readonly WeakIsolation[];
}

type Driver = Required<RuntimeDriver>;

const WITHOUT_LANDLOCK: ProjectRefusal = {
  cause: "its kernel offers no Landlock",
  remedy: 'enable Landlock, or set allow_weak_isolation = ["no-landlock"]',
};
const UNCHOSEN_EMULATION: ProjectRefusal = {
  architecture: HOST_ARCHITECTURE,
  cause: "it has no KVM",
  remedy: 'make KVM work, or set accelerator = "emulation"',
};

export class ProjectGuests {
  readonly #needsLandlock: boolean;
  /** Absent if the operator accepts emulation. Listing a foreign architecture chooses its emulation. */
  readonly #needsKvm: QemuHost | undefined;

  /** @param native the QEMU for the host's own architecture */
  constructor(settings: IsolationSettings, landlock: number, native: QemuHost | undefined) {
    const { accelerator, allowedWeakIsolation: allowed = [] } = settings;
    this.#needsLandlock = landlock === 0 && !allowed.includes("no-landlock");
    this.#needsKvm = accelerator === "auto" && !allowed.includes("emulation") ? native : undefined;
  }

  /** Returns the field for the node's fact, by which other nodes avoid this node. */
  describe(): { project_refusals?: ProjectRefusal[] } {
    const project_refusals = [
      ...(this.#needsLandlock ? [WITHOUT_LANDLOCK] : []),
      ...(this.#needsKvm?.accelerator === "tcg" ? [UNCHOSEN_EMULATION] : []),
    ];
    return project_refusals.length === 0 ? {} : { project_refusals };
  }

  guard(driver: Driver): Driver {
    const guarded =
      <Input, Options extends { signal?: AbortSignal }, Result>(
        call: (input: Input, options?: Options) => Promise<Result>,
        findGuest: (input: Input) => GuestSpec | undefined,
      ) =>
      async (input: Input, options?: Options): Promise<Result> => {
        const guest = findGuest(input);
        if (guest?.isOfProject !== true) return call(input, options);
        const architecture = getArchitecture(guest);
        const native = architecture === HOST_ARCHITECTURE ? this.#needsKvm : undefined;
        // Waits only during a trial, because `changeStart` misses a start until it is called.
        if (native !== undefined && native.accelerator === undefined)
          await untilAborted(native.chosen(), options?.signal);
        const refusal = findProjectRefusal({ isolation: this.describe() }, architecture);
        if (refusal !== undefined) throw new AppError("driver_unsupported", `this node ${refusal}`);
        return call(input, options);
      };
    const getGuest = ({ guest }: { guest: GuestSpec }) => guest;
    return {
      ...driver,
      // A link to the base snapshot runs nothing of the project.
      makeSnapshot: guarded(driver.makeSnapshot, (it) => (it.usesBase ? undefined : it.guest)),
      snapshotSandbox: guarded(driver.snapshotSandbox, ({ boot }) => boot),
      restore: guarded(driver.restore, getGuest),
      resume: guarded(driver.resume, getGuest),
      restart: guarded(driver.restart, getGuest),
      rollback: guarded(driver.rollback, getGuest),
      fork: guarded(driver.fork, getGuest),
    };
  }
}
