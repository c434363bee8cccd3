/**
 * Describes what a network's fork makes. All names and ids follow from the operation's id, so that
 * any node can remove what an interrupted fork has made.
 */
import { createHash } from "node:crypto";
import {
  type NetworkMember,
  type NetworkRecord,
  listMemberNames,
  listServedNames,
  newSandboxId,
  pickFields,
  usesNameServer,
  withoutOperations,
} from "../../../domain/index.ts";
import type { Target } from "./pending-operations.ts";

const digest = (...parts: (string | number)[]): Buffer =>
  createHash("sha256").update(JSON.stringify(parts)).digest();

const countTo = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

export const listCopyIds = (
  operationId: string,
  { sandbox_id, node_id }: Pick<Target, "sandbox_id" | "node_id">,
  count: number,
): string[] =>
  countTo(count).map((index) => {
    const uuid = () => digest(operationId, sandbox_id, index).toString("hex");
    return newSandboxId({ uuid }, node_id);
  });

const identifyFork = (operationId: string, name: string, index: number) => ({
  network_id: `net-${digest(operationId, name, index).toString("hex", 0, 12)}`,
  name: `${name.slice(0, 119)}-${digest(operationId, index).toString("hex", 0, 4)}`,
});

/** @param names those of the original networks */
export const identifyForks = (operationId: string, names: readonly string[], count: number) =>
  countTo(count).flatMap((index) => names.map((name) => identifyFork(operationId, name, index)));

export interface ForkResult {
  readonly operationId: string;
  readonly count: number;
  /** By the id of the original. */
  readonly copies: ReadonlyMap<string, readonly Target[]>;
  readonly creation: Pick<NetworkRecord, "created_at" | "created_by" | "token_id">;
}

export function describeForks(
  networks: readonly NetworkRecord[],
  { operationId, count, copies, creation }: ForkResult,
): NetworkRecord[] {
  const toMember = (member: NetworkMember, index: number): NetworkMember | [] => {
    const copy = copies.get(member.sandbox_id)?.[index];
    if (copy === undefined) return [];
    return {
      ...copy,
      address: member.address,
      ...pickFields(member, ["interface"]),
      ...(member.links && {
        // A link may name its target by the id, which the target's copy lacks.
        links: member.links.map(({ name, alias }) => ({
          name: copies.get(name)?.[index]?.sandbox_id ?? name,
          alias,
        })),
      }),
      aliases: (usesNameServer(member) ? listServedNames : listMemberNames)(member),
    };
  };
  return countTo(count).flatMap((index) =>
    networks.map((network) => {
      const missing = network.members.flatMap(({ sandbox_id, name = sandbox_id }) =>
        copies.get(sandbox_id)?.[index] === undefined ? name : [],
      );
      return {
        ...withoutOperations(network),
        ...creation,
        ...identifyFork(operationId, network.name, index),
        // Compose would take a copy with its labels for the original.
        labels: {},
        owner: undefined,
        forked_from: network.name,
        not_copied: missing.length > 0 ? missing : undefined,
        domain: network.domain ?? network.name,
        members: network.members.flatMap((member) => toMember(member, index)),
      };
    }),
  );
}
