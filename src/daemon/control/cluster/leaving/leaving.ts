/**
 * Empties this node and lets it leave, for `cluster leave --move`. Each round drains the node, runs
 * the evacuation and hands over the other data, until nothing is left or the time is up.
 *
 * Several nodes may leave at once. Their drains are changes of one record, so of any two leaving
 * nodes the later one knows that the earlier one is drained. The earlier one may rely on the later
 * one, but only for what that node has got before its own drain, and so passes on.
 */
import {
  AppError,
  CONFIG_ID,
  backoffMs,
  contentsNames,
  contentsSummary,
  errorText,
  hasContents,
  isAppError,
  isEmptied,
  untilAborted,
  type CallContext,
  type ClusterService,
  type NodeContents,
} from "../../../../domain/index.ts";
import type { Cluster } from "../../../../gossip/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import { Polls } from "../../transfer/polls.ts";
import { serveHandovers, type Stores } from "./handover-rpc.ts";
import { Handovers, type HandoverDeps } from "./handovers.ts";
import { OwnDrain } from "./own-drain.ts";
import { listSuccessors } from "./successors.ts";
import { extendScopes, listAwaitedJobs, listAwaitedReplicas } from "./templates.ts";

export interface LeavingDeps extends HandoverDeps, NodeDeps<"log" | "queues" | "catchUp"> {
  readonly cluster: Pick<Cluster, "admission" | "warnings">;
  readonly service: Pick<ClusterService, "contents" | "drainNode" | "leave">;
  /** Resolves when the evacuation has tried everything. @param continues keeps its counts */
  readonly evacuate: (continues: boolean) => Promise<void>;
  /** Ids of the snapshots that the cluster would lose with this node. */
  readonly listSnapshots: () => readonly string[];
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

/** Each attempt to move a running guest interrupts it, so the pauses grow. */
const RETRY = { firstMs: 250, maxMs: 10_000 };
/** Sandboxes, volumes and obstacles that an error names, of each. */
const MAX_NAMED = 10;
const MAX_OBSTACLES = 100;
const CONTEXT: CallContext = { requestId: "leave", actor: "leave" };

const nameSome = (names: readonly string[], separator: string): string =>
  names.slice(0, MAX_NAMED).join(separator) +
  (names.length > MAX_NAMED ? `${separator}and ${names.length - MAX_NAMED} more` : "");

class Attempt {
  readonly abort = new AbortController();
  deadline: { cancel(): void } | undefined;
  isDrained = false;
  /** Why the last round could not end it. */
  obstacles: readonly string[] = [];
  done: Promise<void> | undefined;
}

export class Leaving {
  readonly #deps: LeavingDeps;
  readonly #drain: OwnDrain;
  readonly #closing = new AbortController();
  readonly #working = new Set<Promise<unknown>>();
  #stores: Stores | undefined;
  #attempt: Attempt | undefined;
  /** The daemon is about to restart without its cluster. */
  #hasLeft = false;

  constructor(deps: LeavingDeps) {
    this.#deps = deps;
    const setDrained = (drained: boolean) =>
      deps.service.drainNode(deps.members.self, drained, CONTEXT);
    this.#drain = new OwnDrain({ ...deps, setDrained });
    const background = (work: Promise<unknown>): void => {
      this.#working.add(work);
      void work.finally(() => this.#working.delete(work));
    };
    const polls = new Polls({ clock: deps.clock, closing: this.#closing.signal, background });
    serveHandovers({ ...deps, polls, stores: () => this.#requireStores() });
  }

  /** Call this when all stores are open. */
  async start(stores: Stores): Promise<void> {
    await this.#drain.start();
    this.#stores = stores;
  }

  async stop(): Promise<void> {
    const text = `the daemon is stopping, and ${this.#deps.members.self} has not left`;
    this.#closing.abort(new AppError("daemon_draining", text));
    this.#attempt?.abort.abort(this.#closing.signal.reason);
    this.#drain.stop();
    await Promise.allSettled(this.#working);
  }

  status(): NodeContents["leaving"] {
    return this.#attempt && { obstacles: this.#attempt.obstacles.slice(0, MAX_OBSTACLES) };
  }

  /**
   * A call during another one waits for the same attempt, and sets its timeout anew.
   * @throws AppError as `ClusterService.moveAndLeave`
   */
  async run(timeoutS: number): Promise<void> {
    if (this.#hasLeft) return;
    const attempt = (this.#attempt ??= new Attempt());
    attempt.deadline?.cancel();
    attempt.deadline = this.#deps.clock.after(timeoutS * 1_000, () =>
      attempt.abort.abort(new AppError("leave_incomplete", `after ${timeoutS} s`)),
    );
    attempt.done ??= this.#run(attempt).finally(() => {
      attempt.deadline?.cancel();
      this.#attempt = undefined;
    });
    return attempt.done;
  }

  #requireStores(): Stores {
    this.#closing.signal.throwIfAborted();
    if (this.#stores !== undefined) return this.#stores;
    throw new AppError("catalog_unavailable", `${this.#deps.members.self} is starting`);
  }

  /** Reports whether this node is no member, although it may not have forgotten its cluster yet. */
  #isOutside(): boolean {
    const { members, cluster } = this.#deps;
    return (
      members.config()?.members[members.self] === undefined ||
      cluster.warnings.list().some(({ code }) => code === "node_removed")
    );
  }

  async #run(attempt: Attempt): Promise<void> {
    const { members, cluster, clock } = this.#deps;
    const { signal } = attempt.abort;
    const stores = this.#requireStores();
    const unsubscribe = members.onChange(() => {
      if (!attempt.isDrained || this.#isOutside() || members.isDrained(members.self)) return;
      attempt.abort.abort(new AppError("wrong_status", `${members.self} is no longer drained`));
    });
    try {
      for (let round = 1; ; round++) {
        if (this.#isOutside()) return await this.#forgetCluster();
        this.#assertNotLast();
        try {
          attempt.obstacles = await untilAborted(this.#empty(attempt, stores), signal);
          if (attempt.obstacles.length === 0) {
            await cluster.admission.handOverVote();
            return await this.#leave();
          }
        } catch (error) {
          signal.throwIfAborted();
          if (!isAppError(error)) throw error;
          attempt.obstacles = [errorText(error)];
        }
        await clock.sleep(backoffMs(RETRY, round), { signal });
      }
    } catch (thrown) {
      const error: unknown = signal.aborted ? signal.reason : thrown;
      throw isAppError(error, "leave_incomplete") ? await this.#giveUp(attempt, error) : error;
    } finally {
      unsubscribe();
    }
  }

  #assertNotLast(): void {
    const { members } = this.#deps;
    if (members.others().length > 0) return;
    const what = `${members.self} is the last member, so no other node can take its data`;
    const hint = "without --move it leaves, and keeps everything";
    throw new AppError("data_would_be_lost", what, { meta: { hint } });
  }

  /** Succeeds if nothing was left behind. Also ends a leave whose last step was interrupted. */
  async #forgetCluster(): Promise<void> {
    const { service, members } = this.#deps;
    const contents = await service.contents(members.self);
    if (hasContents(contents)) {
      const what = `${members.self} is in no cluster, so no other node can take its ${contentsSummary(contents)}`;
      throw new AppError("not_clustered", what);
    }
    // With force, a node that waits for a cluster stops waiting.
    await this.#leave({ force: true }).catch((error: unknown) => {
      if (!isAppError(error, "not_clustered")) throw error;
    });
  }

  /** Runs one round. @returns why the node cannot leave yet */
  async #empty(attempt: Attempt, stores: Stores): Promise<string[]> {
    const deps = this.#deps;
    const { service, members, records } = deps;
    const { signal } = attempt.abort;
    deps.refuseWhenDraining();
    const continues = attempt.isDrained;
    if (!attempt.isDrained) await this.#drain.begin();
    attempt.isDrained = true;
    await deps.catchUp();
    const listIds = () => listSuccessors(deps).map(({ node_id }) => node_id);
    const successors = listIds();
    if (successors.length === 0) return ["no other node is up and not drained"];
    const obstacles = await extendScopes(deps, signal);
    await deps.evacuate(continues);
    signal.throwIfAborted();
    // Read first: whatever is still here may add events, usage or files after their handover.
    const contents = await service.contents(members.self);
    obstacles.push(...(contents.evacuation?.failed ?? []).map(({ reason }) => reason));
    obstacles.push(...listAwaitedJobs(deps), ...(await new Handovers(deps, stores, signal).run()));
    obstacles.push(...listAwaitedReplicas(deps));
    if (obstacles.length > 0) return obstacles;
    if (!isEmptied(contents)) return ["work is under way"];
    const [snapshot] = deps.listSnapshots();
    if (snapshot !== undefined) return [`only ${members.self} has the snapshot ${snapshot}`];
    // A successor may have begun to leave before it got something, unknown to this node.
    const reliedOn = [...successors, ...listIds()];
    await records.read("cluster", CONFIG_ID);
    const staying = listIds();
    return reliedOn.every((id) => staying.includes(id)) ? [] : ["the other nodes have changed"];
  }

  async #leave(options: { force?: true } = {}): Promise<void> {
    await this.#deps.service.leave(options, CONTEXT);
    this.#hasLeft = true;
  }

  /** The host may be switched off all the same, which must not cost the others their quorum. */
  async #giveUp(attempt: Attempt, { message: when }: AppError): Promise<AppError> {
    const { service, members, cluster, log } = this.#deps;
    if (attempt.isDrained) {
      await cluster.admission.handOverVote().catch((error: unknown) => {
        log.warn("this node could not hand over its vote", { reason: errorText(error) });
      });
    }
    const contents = await service.contents(members.self);
    const { sandboxes, volumes, evacuation } = contents;
    const obstacles = [
      ...new Set([
        ...(evacuation?.failed ?? []).map(({ reason }) => reason),
        ...(evacuation?.moving ?? []).map(({ kind, id }) => `${kind} ${id} is still on its way`),
        ...attempt.obstacles,
      ]),
    ];
    const kept = hasContents(contents)
      ? `, and keeps ${nameSome(contentsNames(contents), ", ")}`
      : "";
    const why = obstacles.length === 0 ? "" : `: ${nameSome(obstacles, "; ")}`;
    const hint = attempt.isDrained
      ? "nothing is lost, and the node stays drained: repeat the command, or `templatecenter cluster undrain`"
      : "nothing is lost: repeat the command";
    const meta = { hint, sandboxes, volumes, obstacles: obstacles.slice(0, MAX_OBSTACLES) };
    const text = `${members.self} has not left ${when}${kept}${why}`;
    log.warn("this node has not left the cluster in time", { reason: text });
    return new AppError("leave_incomplete", text, { meta });
  }
}
