/** Pauses, resumes, forks and deletes all sandboxes of a network, or none of them. */
import {
  AppError,
  type CallContext,
  type NetworkMember,
  type NetworkRecord,
  type SandboxInfo,
  assertMayWorkIn,
  isAffectedBy,
  networkKey,
  timestampNow,
  withoutUndefined,
} from "../../../domain/index.ts";
import { describeForks } from "./fork-records.ts";
import {
  type MemberRequestDeps,
  MemberRequests,
  listFailures,
  toAppError,
} from "./member-requests.ts";
import { type HoldDeps, whileHeld } from "./network-holds.ts";
import {
  type Attempt,
  type Failure,
  type Operation,
  type PendingDeps,
  PendingOperations,
  type Target,
  listOperations,
} from "./pending-operations.ts";
import { assertNoForkLeft, describeFailure, describeState, settle } from "./settlement.ts";

export type EnvironmentDeps = PendingDeps & MemberRequestDeps & HoldDeps;

/** The networks of one operation. */
export interface Environment {
  /** The name in the request. */
  readonly name: string;
  /** The key of the network whose record keeps the operation. */
  readonly key: string;
  /** Called when it is the operation's turn. */
  read(): Promise<NetworkRecord[]>;
}

type Kind = Operation["kind"];

const DONE = { pause: "paused", resume: "resumed", fork: "forked", delete: "deleted" };
const UNCHANGED = "its members are as before";

const listMembers = (networks: readonly NetworkRecord[]): NetworkMember[] => [
  ...new Map(
    networks.flatMap(({ members }) =>
      members.map((member) => [member.sandbox_id, member] as const),
    ),
  ).values(),
];

const toTarget = ({ sandbox_id, created_at, node_id, name }: Target): Target =>
  withoutUndefined({ sandbox_id, created_at, node_id, name });

function toError(kind: Kind, name: string, failure: Failure, state: string): AppError {
  const what = `network ${name} was not ${DONE[kind]}: ${describeFailure(failure)}; ${state}`;
  return new AppError(failure.error.code, what, { meta: failure.error.meta });
}

export class Environments {
  readonly operations: PendingOperations;
  readonly #deps: EnvironmentDeps;
  readonly #requests: MemberRequests;

  constructor(deps: EnvironmentDeps) {
    const requests = new MemberRequests(deps);
    this.#deps = deps;
    this.#requests = requests;
    this.operations = new PendingOperations(deps, (key, operation) =>
      settle({ ...deps, requests }, key, operation),
    );
  }

  /** Members get no response from those that are paused a moment earlier, and send again later. */
  async change(kind: "pause" | "resume", environment: Environment, { actor }: CallContext) {
    const { name } = environment;
    await this.#run(kind, environment, async ({ found, begin }) => {
      const changed = found.filter((sandbox) => isAffectedBy(kind, sandbox));
      const attempt = await begin({ actor, members: changed.map(toTarget) });
      if (attempt === undefined) return undefined;
      const order = { operation: kind, operation_id: attempt.operation.operation_id };
      const failures = await listFailures(
        (kind === "pause" ? found : changed).map(toTarget),
        (member) => this.#requests.change(member, order),
      );
      // A durable member that only lacks its copy is paused.
      const failure = failures.find(({ error }) => error.code !== "not_durable");
      await this.#end(attempt, name, failure);
      const [uncopied] = failures;
      if (uncopied === undefined) return true;
      const what = `all members of network ${name} are paused: ${describeFailure(uncopied)}`;
      const hint = "the node keeps trying; repeat the pause to wait for the copy";
      throw new AppError("not_durable", what, { meta: { hint } });
    });
  }

  /**
   * No packet is delivered from before the first snapshot until after the last. So no copy has
   * received what the sender's copy has not sent, and TCP repeats what was dropped.
   * @param add stores a new network
   */
  fork(
    environment: Environment,
    count: number,
    { actor, caller }: CallContext,
    add: (network: NetworkRecord) => Promise<NetworkRecord>,
  ): Promise<NetworkRecord[]> {
    const { name } = environment;
    return this.#run("fork", environment, async ({ networks, found, begin }) => {
      const members = found.filter((sandbox) => isAffectedBy("fork", sandbox)).map(toTarget);
      if (members.length === 0 && found.some(({ status }) => status === "PAUSED")) {
        const what = `network ${name} has no running member to copy: resume it first`;
        throw new AppError("wrong_status", what);
      }
      const plan = { count, names: networks.map((network) => network.name), copies: [] };
      const attempt = await begin({ actor, members, fork: plan });
      if (attempt === undefined) return undefined;
      const { operation_id: operationId } = attempt.operation;
      const copies = new Map<string, Target[]>();
      const made: NetworkRecord[] = [];
      const copyAndConnect = async (): Promise<Failure | undefined> => {
        const failure = await this.#copy(attempt.operation, networks, count, copies);
        if (failure !== undefined) return failure;
        const created_at = timestampNow(this.#deps.clock);
        const creation = { created_at, created_by: actor, token_id: caller?.token_id };
        for (const network of describeForks(networks, { operationId, count, copies, creation }))
          made.push(await add(network));
        return undefined;
      };
      const failure = await copyAndConnect().catch((error: unknown) => ({
        error: toAppError(error),
      }));
      await this.#end(attempt, name, failure);
      return made;
    });
  }

  /** Deletes the members of one network, and then that network. */
  async delete(environment: Environment, { actor, caller }: CallContext): Promise<void> {
    await this.#run("delete", environment, async ({ networks, found, begin }) => {
      for (const network of networks) assertNoForkLeft(listOperations(network), network.name);
      if (caller !== undefined) for (const info of found) assertMayWorkIn(caller, info);
      const located = new Map(found.map((info) => [info.sandbox_id, info.node_id]));
      // Also those that are gone, which the record may still have at the end.
      const members = listMembers(networks).map((member) =>
        toTarget({ ...member, node_id: located.get(member.sandbox_id) ?? member.node_id }),
      );
      const settled = await (await begin({ actor, members }))?.settle();
      if (settled === undefined) return undefined;
      const [failure] = settled.failures;
      if (failure === undefined) return true;
      throw toError("delete", environment.name, failure, describeState("delete", settled));
    });
  }

  /**
   * Begins nothing unless every member can be reached, or can be deleted without its node.
   * @param work as in `PendingOperations.whenIdle`
   */
  #run<T>(
    kind: Kind,
    environment: Environment,
    work: (turn: {
      networks: readonly NetworkRecord[];
      found: readonly SandboxInfo[];
      begin: (plan: Pick<Operation, "actor" | "members" | "fork">) => Promise<Attempt | undefined>;
    }) => Promise<T | undefined>,
  ): Promise<T> {
    const { key, name } = environment;
    return this.operations.whenIdle(key, async () => {
      const networks = await environment.read();
      const keeper = networks.find((network) => networkKey(network) === key);
      if (keeper === undefined) {
        const error = new AppError("network_conflict", "its connections have just changed");
        throw toError(kind, name, { error }, UNCHANGED);
      }
      const { found, failures } = await this.#requests.inspect(
        listMembers(networks),
        keeper.project,
        { isDeletion: kind === "delete" },
      );
      if (failures[0] !== undefined) throw toError(kind, name, failures[0], UNCHANGED);
      return work({
        networks,
        found,
        begin: (plan) =>
          this.operations.begin(keeper, { ...plan, kind }).catch((error: unknown) => {
            throw toError(kind, name, { error: toAppError(error) }, UNCHANGED);
          }),
      });
    });
  }

  /** Commits the operation, or after a failure undoes it and throws. */
  async #end(attempt: Attempt, name: string, failure: Failure | undefined): Promise<void> {
    const { kind } = attempt.operation;
    const commit = () =>
      attempt.commit().catch((cause: unknown) => {
        const { code, message } = toAppError(cause);
        const what = `network ${name} is ${DONE[kind]}, but that is undone unless it was recorded`;
        throw new AppError(code, `${what}: ${message}`);
      });
    if (failure === undefined && (await commit())) return;
    const settled = await attempt.settle();
    const lost = new AppError("peer_unreachable", `${this.#deps.nodeId} was cut off meanwhile`);
    const state = settled ? describeState(kind, settled) : "another node puts its members back";
    throw toError(kind, name, failure ?? { error: lost }, state);
  }

  /** @param copies gets the copies of each member */
  async #copy(
    { operation_id, members }: Operation,
    networks: readonly NetworkRecord[],
    count: number,
    copies: Map<string, Target[]>,
  ): Promise<Failure | undefined> {
    const hold = {
      id: operation_id,
      nodeIds: members.map(({ node_id }) => node_id),
      networkIds: networks.map(({ network_id }) => network_id),
    };
    const { result: failures, wasHeld } = await whileHeld(this.#deps, hold, () =>
      // A member that has moved is not followed, because its new node may not hold its packets.
      listFailures(members, async (member) => {
        const made = await this.#requests.run(member, { operation: "fork", operation_id, count });
        copies.set(member.sandbox_id, made.copies);
        if (made.error !== undefined) throw made.error;
      }),
    );
    if (failures.length > 0 || wasHeld) return failures[0];
    return { error: new AppError("peer_unreachable", "a node was restarted or cut off meanwhile") };
  }
}
