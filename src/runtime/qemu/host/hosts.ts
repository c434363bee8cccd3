/** One QEMU for each architecture that this node runs. The node's health depends on the first. */
import { AppError, type ComponentVersions } from "../../../domain/index.ts";
import { HOST_ARCHITECTURE } from "../../../system/architecture.ts";
import { notRunHere } from "./tried-qemus.ts";
import { type FoundQemu, type HostDeps, QemuHost, type TriedQemu, findQemu } from "./host.ts";

export interface HostsDeps extends Omit<HostDeps, "architecture"> {
  /** Default: only the host's. */
  readonly architectures?: readonly string[] | undefined;
}

/** QEMU and the guest assets of an architecture, or why its guests cannot be started now. */
export const tryFindQemu = (
  guestDir: string,
  architecture?: string,
): Promise<FoundQemu | AppError> =>
  findQemu(guestDir, architecture).catch((cause: unknown) =>
    cause instanceof AppError ? cause : new AppError("driver_unavailable", undefined, { cause }),
  );

export class QemuHosts {
  readonly first: QemuHost;
  readonly #firstName: string;
  readonly #others = new Map<string, QemuHost>();

  /** @param found in the order of the architectures */
  constructor(deps: HostsDeps, found: readonly (FoundQemu | AppError)[], closing: AbortSignal) {
    const [first = HOST_ARCHITECTURE, ...others] = deps.architectures ?? [];
    const open = (own: HostDeps, index: number) =>
      new QemuHost(own, found[index] ?? new AppError("driver_unavailable"), closing);
    this.#firstName = first;
    this.first = open({ ...deps, architecture: first }, 0);
    for (const [index, architecture] of others.entries()) {
      // The setting `guest_cpu` names a model of the first architecture.
      this.#others.set(
        architecture,
        open({ ...deps, architecture, cpu: "max", lastVersions: undefined }, index + 1),
      );
    }
  }

  all = (): QemuHost[] => [this.first, ...this.#others.values()];

  find = (architecture: string): QemuHost | undefined =>
    architecture === this.#firstName ? this.first : this.#others.get(architecture);

  /** @throws AppError driver_unavailable */
  get(architecture = this.#firstName): QemuHost {
    const host = this.find(architecture);
    if (host !== undefined) return host;
    throw notRunHere(architecture);
  }

  /** Why the host's own architecture waits for KVM. Undefined if it does not. */
  kvmProblem = (): string | undefined => this.find(HOST_ARCHITECTURE)?.kvmProblem();

  detail = (): string =>
    [
      this.first.detail(),
      ...[...this.#others].map(([name, host]) => `for ${name}: ${host.detail()}`),
    ].join("; ");

  /**
   * Waits for the trial boots. The failure of a further architecture concerns only its guests.
   * @returns the result of each architecture, the preferred one first
   * @throws AppError driver_unavailable
   */
  async awaitTrials(): Promise<[string, TriedQemu | Error][]> {
    const results: [string, TriedQemu | Error][] = [[this.#firstName, await this.first.chosen()]];
    for (const [name, host] of this.#others)
      results.push([name, await host.chosen().catch((error: unknown) => error as Error)]);
    return results;
  }

  async versions(): Promise<ComponentVersions> {
    const own = await this.first.versions();
    if (this.#others.size === 0 || own.guest_support === undefined) return own;
    const others = await Promise.all([...this.#others.values()].map((host) => host.versions()));
    const other_machines = others.flatMap(({ extra, guest_support }) =>
      guest_support ? { versions_extra: extra, guest_support } : [],
    );
    return { ...own, guest_support: { ...own.guest_support, other_machines } };
  }
}
