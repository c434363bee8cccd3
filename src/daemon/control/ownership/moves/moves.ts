/** Moves this node's sandboxes and volumes away, takes those of other nodes, and settles both. */
import {
  AppError,
  assertCapability,
  errorText,
  isAppError,
  listNeededKeys,
  parseReference,
  sandboxKeys,
  unsupportedError,
  volumeKey,
  type CallContext,
  type Evacuation,
  type MovedSandbox,
  type MovedVolume,
  type MoveRequest,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { createRpcClient, serveRpc } from "../../rpc/rpc.ts";
import { Arrival } from "./arrival.ts";
import { namedNode, type MoveOrder, findGroupNode } from "./choose-target.ts";
import { Departure } from "./departure.ts";
import type { MovesDeps, SideDeps } from "./deps.ts";
import { Evacuator } from "./evacuation.ts";
import { IncomingMove } from "./incoming-move.ts";
import { readRows, type MoveRow } from "./move-rows.ts";
import { moveProtocol, type MoveSubject, type Round } from "./move-rpc.ts";
import {
  identify,
  readSandboxSubject,
  readVolumeSubject,
  sandboxRecordId,
  volumeRecordId,
} from "./move-subject.ts";
import { OutgoingMove, type MoveResult } from "./outgoing-move.ts";
import { OwnerRecords } from "./owner-records.ts";
import { VolumeFetches } from "./volume-fetches.ts";
import { volumeUsers } from "../../volumes/volume-use.ts";
import { Polls } from "../../transfer/polls.ts";
import { serveChunks } from "../../transfer/transfer-rpc.ts";

/** A move that has ended still gives its result to a source that asks again. */
const ENDED_MS = 60_000;

export class Moves {
  readonly #deps: SideDeps;
  readonly #closing = new AbortController();
  readonly #working = new Set<Promise<unknown>>();
  readonly #outgoing = new Set<OutgoingMove>();
  /** By move id. */
  readonly #incoming = new Map<string, IncomingMove>();

  readonly #evacuator: Evacuator;
  readonly #fetches: VolumeFetches;
  readonly #polls: Polls;
  #isStarted = false;

  constructor(given: MovesDeps) {
    const { signal: closing } = this.#closing;
    const { sandboxes, volumes, members, nodes } = given;
    const evacuate = () => {
      this.#assertStarted();
      assertCapability(given.driver, "move");
      this.#background(this.#evacuator.run());
      return {};
    };
    const handlers = {
      round: (round: Round) => this.#receive(round),
      cancel: ({ move_id }: { move_id: string }) => {
        this.#incoming.get(move_id)?.cancel("has given up");
        return {};
      },
      status: ({ move_id }: { move_id: string }) => ({
        is_active: [...this.#outgoing].some(({ move }) => move?.move_id === move_id),
      }),
      ...serveChunks<{ move_id: string }>(
        given,
        ({ move_id }) => this.#findOutgoing(move_id).offer,
        ({ move_id }, bytes) => (this.#findOutgoing(move_id).sentBytes += bytes),
      ),
      evacuate,
      sendVolume: ({ key, to }: { key: string; to: string }) => this.#sendVolume(key, to),
    };
    serveRpc(given.transport, moveProtocol, handlers);
    this.#deps = {
      ...given,
      closing,
      client: createRpcClient(given, moveProtocol, handlers),
      owners: new OwnerRecords(given),
      background: (work) => this.#background(work),
    };
    this.#polls = new Polls(this.#deps);
    this.#fetches = new VolumeFetches(this.#deps);

    this.#evacuator = new Evacuator({
      isDrained: () => members.isDrained(nodes.self),
      pending: () => given.starts.pending,
      listSandboxes: () => sandboxes.list(),
      listVolumes: () => volumes.list(),
      findGroupNode: (keys) => findGroupNode(given, keys),
      moveSandbox: (id, groupNode) =>
        this.#moveWithDisks(sandboxes.handOver.read(id).info, { groupNode }),
      moveVolume: (key, groupNode) => this.moveVolume(key, { groupNode }),
      listSnapshots: () => given.snapshots.listStranded(),
      copySnapshot: (id) => given.snapshots.rescue(id, closing),
      clock: given.clock,
      closing,
    });
    nodes.onChange((nodeId) => {
      if (nodes.get(nodeId)?.healthy === true) return;
      for (const move of this.#incoming.values()) if (move.from === nodeId) move.cancel("is down");
    });
  }

  /**
   * Finds the sandboxes and the moves of the last run. Nothing that an unsettled move concerns can
   * be used until the move is settled.
   */
  async recover(): Promise<void> {
    const { promise: recovered, resolve: proceed } = Promise.withResolvers<undefined>();
    const settling: Promise<unknown>[] = [];
    await this.#deps.sandboxes.recover(async () => {
      for await (const row of readRows(this.#deps.catalog)) {
        const isSource = row.move.from === this.#deps.nodes.self;
        settling.push(isSource ? this.#depart(row, recovered) : this.#arrive(row, recovered));
      }
    });
    proceed(undefined);
    for (const work of settling) this.#background(work);
    this.#isStarted = true;
  }

  /** @throws AppError as `SandboxService.move` */
  async moveSandbox(idOrName: string, order: MoveOrder): Promise<MovedSandbox> {
    const { sandboxes, volumes, nodes, log } = this.#deps;
    const { info } = sandboxes.handOver.read(idOrName);
    const keys = listNeededKeys(info);
    const moved = await this.#moveWithDisks(info, order);
    const { node_id: node } = moved.sandbox;
    for (const key of node === nodes.self ? [] : keys) {
      const isUsed = this.#listNeeding(key).some(({ status }) => status !== "STOPPED");
      if (!volumes.has(key) || isUsed) continue;
      // After a failure the volume is served from here, so the sandbox's move has still succeeded.
      await this.moveVolume(key, { node }).catch((error: unknown) => {
        log.warn("a volume has not followed its sandbox", {
          volume: key,
          reason: errorText(error),
        });
      });
    }
    return moved;
  }

  #listNeeding = (key: string): SandboxInfo[] =>
    this.#deps.sandboxes.listByVolume(key).filter((info) => listNeededKeys(info).includes(key));

  async #moveWithDisks(info: SandboxInfo, order: MoveOrder): Promise<MovedSandbox> {
    const { sandboxes } = this.#deps;
    const { sandbox_id: id } = info;
    const temporary = sandboxes.list().filter(({ purpose }) => purpose !== undefined);
    // The disk of a temporary guest follows afterwards, even if that guest ends during the move.
    const later = listNeededKeys(info).filter((key) => volumeUsers(temporary, key).length > 0);
    const read = (): MoveSubject => {
      const subject = readSandboxSubject(this.#deps, id);
      if (subject.sandbox?.info.status !== "STOPPED") return subject;
      return {
        ...subject,
        volumes: subject.volumes.filter((volume) => !later.includes(volumeKey(volume))),
      };
    };
    const { subject, nodeId: _nodeId, ...report } = await this.#move(read, order);
    if (subject.sandbox === undefined) throw new AppError("internal", `sandbox ${id} is missing`);
    return { sandbox: subject.sandbox.info, ...report };
  }

  /** @throws AppError as `VolumeService.move` */
  async moveVolume(
    reference: string,
    order: MoveOrder,
    signal?: AbortSignal,
  ): Promise<MovedVolume> {
    const { volumes, nodes, diskHolders } = this.#deps;
    const { key, nodeId: named = nodes.self } = parseReference(reference);
    const read = () => readVolumeSubject(this.#deps, key);
    const used_bytes = await volumes.usedBytes(key);
    if (this.isMoving(volumes.imagePath(key)))
      throw new AppError("move_in_progress", `volume ${key} is being moved`);
    // A start on this node may hold the name while it waits for the volume.
    volumes.require(named === nodes.self ? key : reference);
    const move = () => {
      signal?.throwIfAborted();
      return this.#move(read, order);
    };
    const { subject, nodeId: node_id, ...report } = await diskHolders.withDisksFree([key], move);
    const [moved] = subject.volumes;
    if (moved === undefined) throw new AppError("internal", `volume ${key} is missing`);
    return { volume: { ...moved, node_id, used_bytes, used_by: [] }, ...report };
  }

  /**
   * Moves a volume from another node to this node. A lost volume is taken over from its copies.
   * @throws AppError volume_in_use while a sandbox has its disk, volume_not_found, peer_unreachable
   */
  bringHere = (key: string): Promise<void> => this.#fetches.bringHere(key);

  async #sendVolume(key: string, to: string) {
    const { volumes, clock } = this.#deps;
    const { is_done } = await this.#polls.poll(`${key} ${to}`, ({ signal }) =>
      this.moveVolume(key, { node: to, isWanted: true }, signal),
    );
    // A move has its own time limits, so only the wait for the disk counts as a standstill.
    const progress = this.isMoving(volumes.imagePath(key)) ? Math.round(clock.monotonic()) : 0;
    return { is_done, progress };
  }

  /** Tells a drained node, which may be this one, to move everything away. */
  async evacuate(nodeId: string): Promise<void> {
    await this.#deps.client.call(nodeId, "evacuate", {});
  }

  /** Like `evacuate` for this node, but resolves when it has tried to move everything. */
  evacuateSelf(continues: boolean): Promise<void> {
    this.#assertStarted();
    const evacuating = this.#evacuator.run(continues);
    this.#background(evacuating);
    return evacuating;
  }

  /** What a takeover shares with moves, so that neither begins while the other is unsettled. */
  get shared(): SideDeps {
    return this.#deps;
  }

  isMoving = (disk: string): boolean => [...this.#outgoing].some((move) => move.hasDisk(disk));

  evacuation = (): Evacuation | undefined => this.#evacuator.status();

  /** Call this regularly. */
  async sweep(): Promise<void> {
    const { owners, sandboxes, volumes } = this.#deps;
    await owners.sweep(
      () =>
        new Set([...sandboxes.list().map(sandboxRecordId), ...volumes.list().map(volumeRecordId)]),
    );
  }

  /** Interrupts all moves. The next daemon settles those that have a row. */
  async close(): Promise<void> {
    this.#closing.abort(new AppError("daemon_draining", "the daemon is stopping"));
    for (const move of this.#incoming.values()) move.cancel("was interrupted");
    await Promise.allSettled(this.#working);
  }

  async #move(read: () => MoveSubject, order: MoveOrder): Promise<MoveResult> {
    const { driver, nodes, owners, random, log } = this.#deps;
    this.#assertStarted();
    const subject = read();
    const { record_id, label } = identify(subject);
    const held = { move_id: random.uuid(), record_id };
    if (owners.isBusy(record_id)) throw new AppError("move_in_progress", `${label} is being moved`);
    // The subject is on the named node already, as after a repeated request.
    if (namedNode(order) === nodes.self) {
      const figures = { sent_bytes: 0, final_bytes: 0, stopped_ms: 0, total_ms: 0 };
      return { subject, nodeId: nodes.self, from_node_id: nodes.self, ...figures };
    }
    assertCapability(driver, "move");
    const outgoing = new OutgoingMove(this.#deps, read);
    owners.hold(held);
    this.#outgoing.add(outgoing);
    const moving = outgoing.run(order).finally(() => {
      this.#outgoing.delete(outgoing);
      owners.release(held);
    });
    this.#background(moving.catch(() => undefined));
    const result = await moving;
    const { subject: _subject, nodeId: to, ...report } = result;
    log.info("moved to another node", { subject: label, to, ...report });
    return result;
  }

  #findOutgoing(moveId: string): OutgoingMove {
    for (const outgoing of this.#outgoing) if (outgoing.move?.move_id === moveId) return outgoing;
    throw new AppError("move_failed", `${this.#deps.nodes.self} has given up the move`);
  }

  async #receive(round: Round) {
    const { move_id } = round.move;
    const known = this.#incoming.get(move_id);
    if (known !== undefined) return known.poll(round);
    const { driver, starts, clock, nodes } = this.#deps;
    this.#assertStarted();
    if (driver.moves === undefined) throw unsupportedError(driver.name, "move");
    // This node has restarted since the first round, and has removed what had come.
    if (round.is_final) throw new AppError("move_failed", `${nodes.self} has given up the move`);
    const deps = { ...this.#deps, moves: driver.moves };
    return new Promise<Awaited<ReturnType<IncomingMove["poll"]>>>((resolve, reject) => {
      const work = async (): Promise<void> => {
        const incoming = new IncomingMove(deps, round);
        this.#incoming.set(move_id, incoming);
        resolve(incoming.poll(round));
        await incoming.ended;
        clock.after(ENDED_MS, () => this.#incoming.delete(move_id));
      };
      const what = round.subject.sandbox === undefined ? "volumes" : "sandboxes";
      const despiteDrain =
        what === "volumes" && round.subject.volumes.map(volumeKey).every(this.#fetches.isWanted);
      this.#background(starts.admit(what, work, { despiteDrain }).catch(reject));
    });
  }

  #depart(row: MoveRow, recovered: Promise<void>): Promise<unknown> {
    const { sandboxes, driver } = this.#deps;
    const { info } = row.subject.sandbox ?? {};
    const gate = sandboxes.gate.close(info === undefined ? [] : sandboxKeys(info));
    const settle = async (): Promise<unknown> => {
      const departure = new Departure(this.#deps, row, gate);
      await recovered;
      // A guest that runs was never paused for the final round, or was resumed after an abort.
      const alive = await driver.list().catch(() => []);
      departure.mayBeCommitted = !alive.some(({ sandboxId }) => sandboxId === info?.sandbox_id);
      return departure.settle();
    };
    return info === undefined ? settle() : sandboxes.handOver.lock(info.sandbox_id, settle);
  }

  #arrive(row: MoveRow, recovered: Promise<void>): Promise<void> {
    for (const volume of row.subject.volumes) this.#deps.volumes.conceal(volumeKey(volume));
    const arrival = new Arrival(this.#deps, row);
    arrival.mayBeCommitted = true;
    arrival.closeGate();
    return recovered.then(() => arrival.settle());
  }

  /** @throws AppError daemon_draining, catalog_unavailable */
  #assertStarted(): void {
    this.#closing.signal.throwIfAborted();
    if (this.#isStarted) return;
    throw new AppError("catalog_unavailable", `${this.#deps.nodes.self} is starting`);
  }

  #background(work: Promise<unknown>): void {
    const done = work
      .catch((error: unknown) => {
        if (this.#closing.signal.aborted || isAppError(error, "daemon_draining")) return;
        this.#deps.log.error("a move could not be ended", { reason: errorText(error) });
      })
      .finally(() => this.#working.delete(done));
    this.#working.add(done);
  }
}

/** Adds the caller, whose role decides which nodes the request may name. */
export const toOrder = (request: MoveRequest, { caller }: CallContext): MoveOrder => ({
  ...request,
  caller,
});
