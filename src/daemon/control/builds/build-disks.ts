/** The guests in which steps run on this node, with their owners and the size of their disks. */
import type { DiskUser, RuntimeDriver } from "../../../domain/index.ts";

export interface BuildOwner {
  readonly jobId: string;
  readonly project: string | undefined;
}

export class BuildDisks {
  readonly #driver: Pick<RuntimeDriver, "disks">;
  /** By the guest's id. */
  readonly #guests = new Map<string, BuildOwner & { bytes: number }>();

  constructor(driver: Pick<RuntimeDriver, "disks">) {
    this.#driver = driver;
  }

  add = (guestId: string, owner: BuildOwner): void =>
    void this.#guests.set(guestId, { ...owner, bytes: 0 });
  remove = (guestId: string): void => void this.#guests.delete(guestId);
  findProject = (guestId: string): string | undefined => this.#guests.get(guestId)?.project;

  async measure(): Promise<void> {
    for (const [guestId, guest] of this.#guests) {
      guest.bytes = (await this.#driver.disks?.measure(guestId)) ?? 0;
    }
  }

  /** Lists the guests as of `measure`, each with the id of its job. */
  list = (): (DiskUser & { readonly guestId: string })[] =>
    [...this.#guests].map(([guestId, { jobId, project, bytes }]) => ({
      kind: "build",
      id: jobId,
      guestId,
      project,
      bytes,
    }));
}
