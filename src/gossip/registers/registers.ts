/** Combines a node's voter, its proposer and the messages between them. */
import {
  AppError,
  CLUSTER,
  CONFIG_ID,
  ENTRY_SCHEMAS,
  LIMITS,
  errorText,
  isAppError,
  majoritySize,
  type ClusterConfig,
  type Entry,
  type EntryKind,
  type RecordKind,
  type VoterConfig,
} from "../../domain/index.ts";
import { Acceptor } from "./acceptor.ts";
import { requestPeer } from "../ports/request.ts";
import { Counts } from "../ports/counts.ts";
import type { Change, Liveness, Deps, RegisterCounts, Registers } from "../ports/ports.ts";
import { Comparing } from "./comparing.ts";
import { VoteGate } from "./gate.ts";
import { Learner } from "./learner.ts";
import { Incarnations } from "./incarnations.ts";
import { Proposer, type RegisterChange } from "./proposer.ts";
import {
  responseSchema,
  decodeMessage,
  encodeMessage,
  requestSchema,
  type RegisterResponse,
  type RegisterRequest,
  type WireOperation,
  type WireResult,
} from "./messages.ts";
import { Outbox } from "./outbox.ts";
import { Recovery } from "./recovery.ts";
import { RestoredVoters } from "./restored.ts";
import type { SettledRegisters } from "../sync/purge.ts";
import { Voters } from "./voters.ts";

export interface OpenedRegisters extends Registers, SettledRegisters {
  /** Prevents this node from voting while it is closed. */
  readonly gate: VoteGate;
  /** Voters that were restored from an older copy. */
  readonly restored: RestoredVoters;
  start(): Promise<void>;
  stop(): Promise<void>;
}

const CONFIG_KEY = `cluster/${CONFIG_ID}`;

interface UpdateOptions {
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

interface SettleOptions extends UpdateOptions {
  /** See Proposer.update. */
  readonly isNew?: boolean;
  /** See Proposer.update. */
  readonly everywhere?: boolean;
}

export type RegisterDeps = Deps & { readonly liveness: Pick<Liveness, "isUp"> };

export function createRegisters(deps: RegisterDeps): OpenedRegisters {
  return new NodeRegisters(deps);
}

class NodeRegisters implements OpenedRegisters {
  readonly gate: VoteGate;
  readonly restored = new RestoredVoters();
  readonly #incarnations: Incarnations;
  readonly #comparing: Comparing;
  readonly #recovery: Recovery;
  readonly #deps: RegisterDeps;
  readonly #acceptor: Acceptor;
  readonly #voters: Voters;
  readonly #proposer: Proposer;
  readonly #outboxes = new Map<string, Outbox>();
  readonly #updates = new Counts();
  readonly #served = new Counts();
  /** By register: end of its latest update on this node. Updates run one at a time. */
  readonly #tails = new Map<string, Promise<unknown>>();
  readonly #learner: Learner;
  #unsubscribe: () => void = () => undefined;
  /** Resolves when the state was read from the disk. Nothing is promised before that. */
  readonly #loaded: Promise<void>;
  #load: () => void = () => undefined;

  constructor(deps: RegisterDeps) {
    const { catalog, clock, random, log, members, transport } = deps;
    this.#deps = deps;
    this.gate = new VoteGate(clock);
    this.#incarnations = new Incarnations(catalog, clock, random.uuid().slice(0, 13));
    this.#acceptor = new Acceptor(catalog, clock, this.gate, this.#incarnations);
    this.#loaded = new Promise((resolve) => (this.#load = resolve));
    this.#voters = new Voters({
      nodeId: members.self,
      acceptor: this.#acceptor,
      clock,
      log,
      requestDump: (voter, voters, dump) =>
        this.#send(voter, { v: 1, voters, dump }, LIMITS.registerDumpTimeoutMs),
    });
    this.#proposer = new Proposer({
      nodeId: members.self,
      clock,
      random,
      voters: () => this.#newest(),
      isUp: (voter) => deps.liveness.isUp(voter),
      votersIn: (key, value) =>
        key === CONFIG_KEY ? (value as ClusterConfig | undefined)?.voters : undefined,
      learn: (voters) => this.#voters.hear(voters),
      request: (voter, voters, operation) => this.#outbox(voter).request(voters, operation),
    });
    this.#recovery = new Recovery({
      nodeId: members.self,
      acceptor: this.#acceptor,
      incarnations: this.#incarnations,
      clock,
      log,
      isMember: (voter) => members.has(voter),
      request: (voter, request, timeoutMs) => this.#send(voter, request, timeoutMs),
      onChange: (isRestored) => this.restored.note(members.self, isRestored),
    });
    this.#comparing = new Comparing({
      members,
      transport,
      clock,
      log,
      incarnations: this.#incarnations,
      gate: this.gate,
      isUp: (voter) => deps.liveness.isUp(voter),
      restored: () => this.restored.list(),
      voters: () => this.#known(),
      request: (voter, meet, timeoutMs) =>
        this.#send(voter, { v: 1, voters: this.#newest(), meet }, timeoutMs),
      onForgotten: (incarnations) => {
        this.#recovery.found(incarnations).catch((error: unknown) => {
          log.warn("could not store that this disk is an older copy", {
            reason: errorText(error),
          });
        });
        this.#recovery.resume();
      },
    });
    this.restored.onChange(() => this.#comparing.plan());
    this.#learner = new Learner({
      clock,
      random,
      log,
      isUnlearned: (key) => this.#acceptor.isUnlearned(key),
      read: (kind, id) => this.update(kind, id, () => undefined, { everywhere: true }),
    });
    this.#acceptor.onAccepted = (key) => this.#learner.later(key);
    transport.handle("register", async (from, body) => {
      const request = decodeMessage(requestSchema, body);
      if (request.dump !== undefined) this.#assertNotRemoved(from);
      return encodeMessage(await this.#serve(members.findNode(from) ?? from, request));
    });
  }

  async start(): Promise<void> {
    const { members, log } = this.#deps;
    await this.#acceptor.load();
    await this.#incarnations.load();
    this.#comparing.start();
    this.#load();
    this.#recovery.resume();
    const hear = () => {
      const voters = members.voters();
      if (voters === undefined) return;
      this.#voters.hear(voters).catch((error: unknown) => {
        log.warn("a configuration of voters could not be installed", { reason: errorText(error) });
      });
    };
    this.#unsubscribe = members.onChange(hear);
    hear();
    this.#voters.resume();
    if (members.voters() === undefined) return;
    for (const key of this.#acceptor.unlearned()) this.#learner.later(key);
  }

  async stop(): Promise<void> {
    this.#learner.stop();
    this.#unsubscribe();
    this.#comparing.stop();
    for (const outbox of this.#outboxes.values()) outbox.close();
    this.#recovery.stop();
    await this.#incarnations.save().catch(() => undefined);
    await this.#voters.stop();
  }

  update<K extends RecordKind>(
    kind: K,
    id: string,
    change: Change<K>,
    options: SettleOptions = {},
  ): Promise<Entry<K> | undefined> {
    const key = `${kind}/${id}`;
    const before = this.#tails.get(key) ?? Promise.resolve();
    // Includes the time in the queue, so that the caller gets its result in time.
    const untilMs = this.#deps.clock.monotonic() + (options.timeoutMs ?? LIMITS.registerTimeoutMs);
    const fitting = fittingChange(kind, change);
    const result = before.then(() => this.#update(kind, id, fitting, untilMs, options));
    const settled = result.catch((error: unknown) => {
      this.#updates.add(isAppError(error, "no_quorum") ? "no_quorum" : "refused");
    });
    this.#tails.set(key, settled);
    void settled.then(() => {
      if (this.#tails.get(key) === settled) this.#tails.delete(key);
    });
    return result;
  }

  read<K extends RecordKind>(
    kind: K,
    id: string,
    options: UpdateOptions = {},
  ): Promise<Entry<K> | undefined> {
    return this.update(kind, id, () => undefined, options);
  }

  counts(): RegisterCounts {
    return { updates: this.#updates.all(), served: this.#served.all() };
  }

  status(): ReturnType<Registers["status"]> {
    const number = this.#acceptor.installed?.number ?? 0;
    return { number, active: this.#acceptor.isActive(number) };
  }

  isSettled(kind: EntryKind, id: string, version: number): boolean {
    return this.#acceptor.isSettled(`${kind}/${id}`, version);
  }

  listCopiedDeletions(ageMs: number): readonly Entry[] {
    return this.#acceptor.listCopiedDeletions(ageMs);
  }

  purge(tombstones: readonly Entry[], times: { quietMs: number; ageMs: number }): Promise<number> {
    return this.#acceptor.purge(tombstones, times);
  }

  async #update<K extends RecordKind>(
    kind: K,
    id: string,
    change: Change<K>,
    untilMs: number,
    { signal, everywhere = false, isNew = false }: SettleOptions,
  ): Promise<Entry<K> | undefined> {
    const { catalog, members } = this.#deps;
    signal?.throwIfAborted();
    if (members.voters() === undefined) return this.#updateStandalone(kind, id, change);
    await this.#loaded;
    // Without a reachable majority, skipping the first step could leave a value with a minority
    // that is completed later, although the update is refused now.
    const skipsPrepare = isNew && this.#isMajorityUp();
    const decided = await this.#proposer
      .update(`${kind}/${id}`, change as RegisterChange, {
        untilMs,
        everywhere,
        isNew: skipsPrepare,
        ...(signal === undefined ? {} : { signal }),
      })
      .catch((error: unknown) => {
        throw isAppError(error, "no_quorum")
          ? this.restored.explained(error, this.#newest())
          : error;
      });
    this.#updates.add(decided.changed ? "written" : "unchanged");
    if (decided.version === 0) return undefined;
    const entry = toEntry(kind, id, decided.version, decided.value);
    const held = catalog.get(CLUSTER, kind, id);
    // Updates this node's catalog before the caller gets the result.
    if ((held?.version ?? 0) < entry.version) await catalog.merge([entry]);
    return entry;
  }

  /**
   * A removed node that still runs must not become active as the next voter of its name. This voter
   * may have accepted the removal without having learned of it.
   */
  #assertNotRemoved(peer: string): void {
    if (!this.#acceptor.isUnlearned(CONFIG_KEY)) return;
    const accepted = this.#acceptor.row(CONFIG_KEY).accepted.value as ClusterConfig | undefined;
    if (accepted?.removed[peer] !== undefined) throw new AppError("node_removed");
  }

  #isMajorityUp(): boolean {
    const { members, liveness } = this.#deps;
    const voters = members.voters()?.nodes ?? [];
    return voters.filter((node) => liveness.isUp(node)).length >= majoritySize(voters.length);
  }

  /** Updates a record on a node outside of a cluster, which needs no other voter. */
  async #updateStandalone<K extends RecordKind>(
    kind: K,
    id: string,
    change: Change<K>,
  ): Promise<Entry<K> | undefined> {
    const { catalog, clock } = this.#deps;
    const current = catalog.get(CLUSTER, kind, id);
    const next = change(current?.value);
    if (next === undefined || (next === null && current?.value === undefined)) {
      this.#updates.add("unchanged");
      return current;
    }
    const version = (current?.version ?? Math.max(0, Math.floor(clock.now()))) + 1;
    const entry = toEntry(kind, id, version, next ?? undefined);
    await catalog.merge([entry]);
    this.#updates.add("written");
    return entry;
  }

  /** Newest configuration of voters that this node has heard of. */
  #newest(): VoterConfig {
    const newest = this.#known();
    if (newest !== undefined) return newest;
    throw new AppError("no_quorum", "this node knows of no voters");
  }

  #known(): VoterConfig | undefined {
    const known = this.#deps.members.voters();
    const { installed } = this.#acceptor;
    return (installed?.number ?? 0) > (known?.number ?? 0) ? installed : (known ?? installed);
  }

  #outbox(voter: string): Outbox {
    const known = this.#outboxes.get(voter);
    if (known !== undefined) return known;
    const outbox = new Outbox(async (voters, operations) => {
      const request: RegisterRequest = { v: 1, voters, ops: [...operations] };
      const response = await this.#send(voter, request, LIMITS.registerRequestTimeoutMs);
      if (response.voters !== undefined && response.voters.number > voters.number) {
        await this.#voters.hear(response.voters);
      }
      const { unmet = [] } = response;
      return response.served
        ? response.results?.map((result) => ({ ...result, unmet }))
        : undefined;
    });
    this.#outboxes.set(voter, outbox);
    return outbox;
  }

  async #send(
    voter: string,
    request: RegisterRequest,
    timeoutMs: number,
  ): Promise<RegisterResponse> {
    const { members, transport } = this.#deps;
    if (voter === members.self) return this.#serve(voter, request);
    const peer = members.findPeer(voter);
    if (peer === undefined) throw new AppError("peer_unreachable", `${voter} is not a member`);
    const body = encodeMessage(request);
    const read = (response: Uint8Array) => decodeMessage(responseSchema, response);
    const query = { to: peer, protocol: "register", body, read } as const;
    const response = await requestPeer(transport, query, { timeoutMs });
    this.restored.note(voter, response.restored === true);
    if (this.#known()?.nodes.includes(members.self) === true)
      this.#incarnations.hear(peer, response.life);
    return response;
  }

  async #serve(from: string, request: RegisterRequest): Promise<RegisterResponse> {
    await this.#loaded;
    const { meet, recover, dump, ops = [] } = request;
    if (meet === undefined) await this.gate.pass();
    else this.#comparing.hear(from, meet);
    const acceptor = this.#acceptor;
    const { number } = request.voters;
    // Also waits for a configuration that is being written to the disk.
    if (dump !== undefined || number > (acceptor.installed?.number ?? 0)) {
      await this.#voters.hear(request.voters);
    }
    if (recover !== undefined && recover > 0) await acceptor.raiseFloor(number, recover);
    // Determined before any promise, because a voter that is compared only later may know better.
    const unmet = this.#comparing.unmet();
    if (unmet.length > 0 && meet === undefined) this.#comparing.again();
    const about = (): RegisterResponse => ({
      v: 1,
      served: false,
      ...(acceptor.installed === undefined ? {} : { voters: acceptor.installed }),
      ...(meet === undefined ? {} : { of: this.#comparing.meeting(from).of }),
      ...(unmet.length === 0 ? {} : { unmet }),
      ...(this.#incarnations.present === undefined ? {} : { life: this.#incarnations.present }),
      ...(acceptor.isRestored ? { restored: true } : {}),
      ...(recover === undefined ? {} : { highest: acceptor.highestCounter() }),
    });
    if (dump !== undefined) {
      const page = acceptor.dump(from, number, dump, recover !== undefined);
      return { ...about(), served: page !== undefined, ...page };
    }
    if (meet !== undefined) return about();
    const results = await acceptor.perform(number, ops);
    this.#countServed(ops, results);
    return results === undefined ? about() : { ...about(), served: true, results };
  }

  #countServed(
    operations: readonly WireOperation[],
    results: readonly WireResult[] | undefined,
  ): void {
    operations.forEach(({ a }, index) => {
      const outcome = results === undefined ? "not_served" : results[index]?.ok ? "ok" : "refused";
      this.#served.add(`${a === undefined ? "prepare" : "accept"}:${outcome}`);
    });
  }
}

/**
 * Validates the new value. A value that catalogs refuse must never be chosen, because every later
 * value would be made from it.
 * @throws AppError internal when the value does not match its schema
 */
const fittingChange =
  <K extends RecordKind>(kind: K, change: Change<K>): Change<K> =>
  (current) => {
    const next = change(current);
    const problem = next == null ? undefined : ENTRY_SCHEMAS[kind].safeParse(next).error;
    if (problem === undefined) return next;
    throw new AppError("internal", `the new ${kind} record does not match its schema`, {
      cause: problem,
    });
  };

/** Kind and value match at every call site, which the union type can't express. */
const toEntry = <K extends RecordKind>(
  kind: K,
  id: string,
  version: number,
  value: unknown,
): Entry<K> =>
  ({ owner: CLUSTER, kind, id, version, ...(value === undefined ? {} : { value }) }) as Entry<K>;
