/** The nodes' small disks and the projects' disk quotas: sets them, lifts them, and measures. */
import { statfsSync } from "node:fs";
import type { NodeFact, QuotaStatus } from "../../src/domain/index.ts";
import { SmallDisk } from "../support/small-disk.ts";
import type { Api } from "./client.ts";
import { awaitAgreement } from "./finding.ts";
import { NODES, remove } from "./model.ts";
import { MIB, type Limit, type Room } from "./space.ts";

const DISK_BYTES = 2_048 * MIB;
/** Stands for no quota. With a limit, every write of a project is accounted for. */
export const LIFTED_QUOTA_BYTES = 2 ** 40;
const SAMPLE_MS = 50;
/** Nodes judge each other by their facts, which may be this old. */
const FACT_AGE_MS = 25_000;

/** How a limit can show: as an error, as a stopped guest, as work that waits, or by its end. */
export const EFFECTS = ["refusals", "stopped guests", "waits", "recoveries"] as const;
export type Counts = Record<Limit, Record<(typeof EFFECTS)[number], number>>;

export function createCounts(): Counts {
  const none = () => ({ refusals: 0, "stopped guests": 0, waits: 0, recoveries: 0 });
  return { disk: none(), quota: none() };
}

export async function makeDisks(): Promise<Map<string, SmallDisk>> {
  const disks = new Map<string, SmallDisk>();
  for (const node of NODES) disks.set(node, await SmallDisk.make(DISK_BYTES));
  return disks;
}

export class Limits {
  readonly counts = createCounts();
  readonly disks: ReadonlyMap<string, SmallDisk>;
  readonly #api: (node: string) => Api;
  readonly #quotaMib: Record<string, number> = {};
  readonly #timer = setInterval(() => this.#sample(), SAMPLE_MS).unref();
  #samples: { readonly atMs: number; readonly freeMib: readonly number[] }[] = [];

  constructor(disks: ReadonlyMap<string, SmallDisk>, api: (node: string) => Api) {
    this.disks = disks;
    this.#api = api;
  }

  measure(node: string): { freeMib: number; totalMib: number; fillerMib: number } {
    const disk = this.disks.get(node)!;
    const { bsize, blocks, bfree, bavail } = statfsSync(disk.path);
    const [freeMib, totalMib] = [(bavail * bsize) / MIB, ((blocks - bfree + bavail) * bsize) / MIB];
    return { freeMib, totalMib, fillerMib: disk.fillerBytes / MIB };
  }

  /** With the least free space since shortly before the present step. */
  get room(): Room {
    this.#sample();
    const findLeast = (index: number) =>
      this.#samples.reduce((least, { freeMib }) => Math.min(least, freeMib[index]!), Infinity);
    return {
      totalMib: this.measure(NODES[0]).totalMib,
      freeMib: Object.fromEntries(NODES.map((node, index) => [node, findLeast(index)])),
      quotaMib: { ...this.#quotaMib },
    };
  }

  beginStep(): void {
    this.#samples = this.#samples.filter(({ atMs }) => atMs > performance.now() - FACT_AGE_MS);
  }

  /** Gives data that is not the node's this much of its disk. */
  setFiller(node: string, mib: number): void {
    this.disks.get(node)!.resizeFiller(Math.max(0, Math.floor(mib)) * MIB);
  }

  /** Adds such data until at most that much is free. */
  shrink(node: string, leftMib: number): void {
    const { freeMib, fillerMib } = this.measure(node);
    if (freeMib > leftMib) this.setFiller(node, fillerMib + freeMib - leftMib);
  }

  /** Leaves out cached build steps, which the nodes remove before they refuse anything. */
  async readUsedMib(project: string): Promise<number> {
    const { used, disk } = await this.#readQuota(NODES[0], project);
    return (used.disk_bytes - disk.builds) / MIB;
  }

  async setQuota(project: string, mib: number | undefined): Promise<void> {
    const max_disk_bytes = mib === undefined ? LIFTED_QUOTA_BYTES : mib * MIB;
    const request = { params: [project], body: { max_disk_bytes } };
    await this.#api(NODES[0]).send("PUT /v1/projects/{name}", request);
    if (mib === undefined) remove(this.#quotaMib, project);
    else this.#quotaMib[project] = mib;
    await awaitAgreement("disk quota", async () => {
      const found = await Promise.all(NODES.map((node) => this.#readQuota(node, project)));
      const stale = found.filter(({ limits }) => limits.max_disk_bytes !== max_disk_bytes);
      return stale.map(({ limits }) => JSON.stringify(limits));
    });
  }

  /** Removes the fillers and the quotas. */
  async lift(): Promise<void> {
    for (const node of NODES) this.setFiller(node, 0);
    for (const project of Object.keys(this.#quotaMib)) await this.setQuota(project, undefined);
  }

  /** Like `lift`, and waits until no node has a reason to refuse work for another node. */
  async makeRoom(): Promise<void> {
    await this.lift();
    const isStale = ({ node_id, storage }: NodeFact) =>
      storage.free_bytes / MIB < this.measure(node_id).freeMib / 2;
    await awaitAgreement("free space in the facts", async () => {
      const lists = NODES.map((node) => this.#api(node).list<NodeFact>("/v1/nodes"));
      const stale = (await Promise.all(lists)).flat().filter(isStale);
      return stale.map(({ node_id, storage }) => `${node_id} has ${JSON.stringify(storage)}`);
    });
    this.#samples = [];
  }

  async remove(): Promise<void> {
    clearInterval(this.#timer);
    for (const disk of this.disks.values()) await disk.remove();
  }

  #readQuota(node: string, project: string): Promise<QuotaStatus> {
    return this.#api(node).get<QuotaStatus>("/v1/projects/{name}/quota", project);
  }

  #sample(): void {
    const freeMib = NODES.map((node) => Math.floor(this.measure(node).freeMib));
    this.#samples.push({ atMs: performance.now(), freeMib });
  }
}
