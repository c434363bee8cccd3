/**
 * Settles an operation that has not succeeded. A pause, a resume and a fork are undone. A deletion
 * cannot be undone, and is completed.
 */
import {
  AppError,
  assertNetworkUnused,
  errorText,
  qualifiedName,
  splitName,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { identifyForks } from "./fork-records.ts";
import { type MemberRequests, listFailures, toAppError } from "./member-requests.ts";
import { type HoldDeps, releaseHold } from "./network-holds.ts";
import {
  type Failure,
  type Operation,
  type Settlement,
  type Target,
  listOperations,
} from "./pending-operations.ts";

export interface SettlementDeps extends NodeDeps<"records">, HoldDeps {
  readonly requests: Pick<MemberRequests, "change" | "discard">;
}

const MAX_NAMED = 10;

const listFailed = (failures: readonly Failure[]): Target[] =>
  failures.flatMap(({ member }) => member ?? []);

const mayPass = ({ error }: Failure): boolean => error.row.retryable;

const toFailures = (work: Promise<unknown>): Promise<Failure[]> =>
  work.then(
    () => [],
    (error: unknown) => [{ error: toAppError(error) }],
  );

function toSettlement(operation: Operation, failures: readonly Failure[]): Settlement {
  const passing = failures.filter(mayPass);
  const members = listFailed(passing);
  return { failures, rest: passing.length > 0 ? { ...operation, members } : undefined };
}

async function undoChange({ requests }: SettlementDeps, operation: Operation) {
  const opposite = operation.kind === "pause" ? "resume" : "pause";
  const failures = await listFailures(operation.members, (member) =>
    requests.change(member, { operation: opposite, undoes: operation.operation_id }),
  );
  // Such a member is paused, and its node goes on copying it.
  const real = failures.filter(({ error }) => error.code !== "not_durable");
  return toSettlement(operation, real);
}

async function undoFork(deps: SettlementDeps, key: string, operation: Operation) {
  const { requests, records } = deps;
  const { operation_id, members, fork: { count = 1, names = [], copies = [] } = {} } = operation;
  const removeNetworks = async () => {
    for (const { name, network_id } of identifyForks(operation_id, names, count)) {
      await records.update(
        "network",
        qualifiedName(splitName(key).project, name),
        (network) => (network?.network_id === network_id ? null : undefined),
        // A creation that has found no quorum could otherwise still take effect.
        { everywhere: true },
      );
    }
  };
  const nodeIds = members.map(({ node_id }) => node_id);
  const [ofMembers, ofCopies, ofNetworks] = await Promise.all([
    listFailures(members, (member) => requests.discard(member, operation_id, count)),
    listFailures(copies, (copy) => requests.change(copy, { operation: "delete" })),
    toFailures(removeNetworks()),
    releaseHold(deps, operation_id, nodeIds),
  ]);
  const failures = [...ofMembers, ...ofCopies, ...ofNetworks];
  const fork = { count, names: ofNetworks.length > 0 ? names : [], copies: listFailed(ofCopies) };
  const rest = { ...operation, members: listFailed(ofMembers), fork };
  return { failures, rest: failures.length > 0 ? rest : undefined };
}

/** The record is all that knows of the copies of such a fork. @throws AppError network_in_use */
export function assertNoForkLeft(operations: readonly Operation[], name: string): void {
  const fork = operations.find(({ kind, state }) => kind === "fork" && state !== "done");
  if (fork === undefined) return;
  const nodeIds = [...fork.members, ...(fork.fork?.copies ?? [])].map(({ node_id }) => node_id);
  const where = nodeIds.length === 0 ? "" : ` on ${[...new Set(nodeIds)].join(", ")}`;
  const what = `network ${name} stays until the copies of an unfinished fork${where} are deleted`;
  throw new AppError("network_in_use", what);
}

async function completeDeletion(deps: SettlementDeps, key: string, operation: Operation) {
  const { members, actor, network_id } = operation;
  const failures = await listFailures(members, (member) =>
    deps.requests.change(member, { operation: "delete", actor }),
  );
  // The next attempt must also know the members that are deleted, which the record may still have.
  if (failures.length > 0)
    return { failures, rest: failures.every(mayPass) ? operation : undefined };
  const deleted = new Set(members.map(({ sandbox_id, created_at }) => sandbox_id + created_at));
  const removal = deps.records.update("network", key, (network) => {
    if (network?.network_id !== network_id) return undefined;
    const others = network.members.filter(
      (member) => !deleted.has(member.sandbox_id + member.created_at),
    );
    assertNetworkUnused({ ...network, members: others }, [], {});
    assertNoForkLeft(listOperations(network), network.name);
    return null;
  });
  const ofRecord = await toFailures(removal);
  return { failures: ofRecord, rest: ofRecord.some(mayPass) ? operation : undefined };
}

export function settle(
  deps: SettlementDeps,
  key: string,
  operation: Operation,
): Promise<Settlement> {
  if (operation.kind === "fork") return undoFork(deps, key, operation);
  if (operation.kind === "delete") return completeDeletion(deps, key, operation);
  return undoChange(deps, operation);
}

function listNames(members: readonly Target[]): string {
  const names = members.map(({ sandbox_id, name = sandbox_id }) => name);
  const more = names.length > MAX_NAMED ? ` and ${names.length - MAX_NAMED} more` : "";
  return names.slice(0, MAX_NAMED).join(", ") + more;
}

export const describeFailure = ({ member, error }: Failure): string =>
  `${member === undefined ? "" : `${listNames([member])}: `}${errorText(error)}`;

/** Says in which state the members are after an attempt to settle the operation. */
export function describeState(kind: Operation["kind"], { failures, rest }: Settlement): string {
  const failed = listFailed(failures);
  if (kind === "delete") {
    const left = failed.length === 0 ? "" : ` except ${listNames(failed)}`;
    const next = rest === undefined ? "" : ", and the deletion continues by itself";
    return `its members are deleted${left}${next}`;
  }
  if (failures.length === 0) return "its members are as before";
  if (kind === "fork")
    return "its members are as before, and their remaining copies are deleted as soon as possible";
  const [changed, former] = kind === "pause" ? ["paused", "resumed"] : ["running", "paused"];
  const waiting = rest?.members ?? [];
  const stuck = failures.filter(({ member }) => member !== undefined && !waiting.includes(member));
  return [
    waiting.length === 0 ? [] : `${listNames(waiting)} will be ${former} as soon as possible`,
    stuck
      .slice(0, 1)
      .map(
        (failure) =>
          `${listNames(listFailed(stuck))} may stay ${changed} (${describeFailure(failure)})`,
      ),
    "its other members are as before",
  ]
    .flat()
    .join(", and ");
}
