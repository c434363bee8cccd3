/** Opens and closes the way out of this node's sandboxes that have one only through networks. */
import {
  type SandboxInfo,
  type SandboxRequest,
  followsNetworks,
  networkKey,
  withWayOut,
} from "../../../domain/index.ts";
import {
  UNMARKED,
  hasMixedRules,
  separateRules,
} from "../../../migrations/sandboxes/mixed-rules.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { LockedAccess } from "../sandboxes/operations/sandbox-network.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { PacketSwitch } from "./packet-switch.ts";

export interface AccessDeps extends NodeDeps<"records" | "queues"> {
  readonly packets: Pick<PacketSwitch, "index" | "follow" | "watchSandboxes">;
  readonly sandboxes: Pick<Sandboxes, "list" | "findRow" | "findProject" | "changeAccess">;
}

export class MemberAccess {
  readonly #deps: AccessDeps;

  constructor(deps: AccessDeps) {
    this.#deps = deps;
  }

  /** Follows what happens without `change`: a network's deletion, a takeover, and a crash. */
  start(): WorkQueue {
    const { queues, packets, sandboxes } = this.#deps;
    const queue: WorkQueue = queues.start({
      name: "network-access",
      // A run waits for its sandbox's lock, which must not delay the others.
      concurrency: Infinity,
      findProject: sandboxes.findProject,
      list: () => sandboxes.list().map(({ sandbox_id }) => sandbox_id),
      watch: () => [packets.watchSandboxes((id) => queue.add(id))],
      isDue: (id) => {
        const row = this.#findFollower(id);
        return row !== undefined && this.#needsRepair(row.info, row.spec);
      },
      run: (id) => sandboxes.changeAccess(id, (access) => this.#repair(access)),
    });
    return queue;
  }

  /**
   * Writes a membership under the sandbox's lock. The way out closes before the write and opens
   * after it, so that no failure leaves the sandbox open.
   */
  async change<T>(
    id: string,
    direction: "join" | "leave",
    key: string,
    write: () => Promise<T>,
  ): Promise<T> {
    const { packets, sandboxes } = this.#deps;
    if (this.#findFollower(id) === undefined) return write();
    return sandboxes.changeAccess(id, async (access) => {
      const { info, store } = access;
      const spec = await this.#convert(access);
      const waysOut = this.#listWaysOut(info);
      const follows = followsNetworks(spec);
      const isLast = direction === "leave" && waysOut.length === 1 && waysOut[0] === key;
      await store(follows && isLast ? withWayOut(spec, false) : spec);
      const written = await write();
      packets.follow(key);
      if (follows) await store(withWayOut(spec, this.#listWaysOut(info).length > 0));
      return written;
    });
  }

  #findFollower(id: string) {
    const { sandboxes } = this.#deps;
    const { info, spec } = sandboxes.findRow(id) ?? {};
    if (info === undefined || spec === undefined) return undefined;
    if (!followsNetworks(spec) && !hasMixedRules(info)) return undefined;
    // Sandboxes that arrive or have left are not listed.
    return sandboxes.list([id]).length > 0 ? { info, spec } : undefined;
  }

  /** Returns the keys of the sandbox's networks that are not internal. */
  #listWaysOut = (info: SandboxInfo): string[] =>
    this.#deps.packets.index
      .list(info)
      .flatMap(({ network }) => (network.internal ? [] : networkKey(network)));

  #derive(info: SandboxInfo, spec: SandboxRequest): SandboxRequest {
    const hasWayOut = this.#listWaysOut(info).length > 0;
    // A copy begins in no network, with the access of its original.
    const isLoneCopy =
      info.forked_from !== undefined && this.#deps.packets.index.list(info).length === 0;
    return isLoneCopy || !followsNetworks(spec) ? spec : withWayOut(spec, hasWayOut);
  }

  #needsRepair = (info: SandboxInfo, spec: SandboxRequest): boolean =>
    hasMixedRules(info) || this.#derive(info, spec) !== spec;

  /** Completes the conversion of a sandbox that a migration has marked. Returns its request. */
  async #convert({ info, spec, store }: LockedAccess): Promise<SandboxRequest> {
    if (!hasMixedRules(info)) return spec;
    const separated = separateRules(info, spec, this.#listWaysOut(info).length > 0);
    await store(separated, UNMARKED);
    return separated;
  }

  async #repair(access: LockedAccess): Promise<void> {
    const { records, packets } = this.#deps;
    const { info, store } = access;
    if (!this.#needsRepair(info, access.spec)) return;
    // After a move, this node's catalog may still have a membership that has ended.
    for (const key of this.#listWaysOut(info)) {
      await records.read("network", key);
      packets.follow(key);
    }
    const spec = await this.#convert(access);
    await store(this.#derive(info, spec));
  }
}
