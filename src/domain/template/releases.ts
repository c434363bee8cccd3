/**
 * Keeps records readable for members of the previous release during a rolling upgrade. Such a
 * member refuses a record that it can't read: it then stays out of sync, and can't vote on it.
 */
import { AppError } from "../base/errors.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { CreateFromImageRequest } from "../records/request-schema.ts";

/**
 * Level of the records that this release understands. Level 2 adds builds from steps and probes
 * without a path, level 3 projects, and templates that are on demand or expire. Nodes that publish
 * no level have 1.
 */
export const RECORD_LEVEL = 3;

type Node = Pick<NodeFact, "node_id" | "record_level">;

/** Lists the members below the level, also those that are down: they get the records later. */
const nodesBelow = (nodes: readonly Node[], level: number): string[] =>
  nodes.filter(({ record_level = 1 }) => record_level < level).map(({ node_id }) => node_id);

/** @throws AppError upgrade_incomplete */
function assertAllAt(nodes: readonly Node[], level: number, feature: string): void {
  const behind = nodesBelow(nodes, level).sort();
  if (behind.length === 0) return;
  const text = `${feature} need this release on every node; not upgraded: ${behind.join(", ")}`;
  const hint = "finish the upgrade, or remove nodes that will not return";
  throw new AppError("upgrade_incomplete", text, { meta: { nodes: behind, hint } });
}

/** @throws AppError upgrade_incomplete */
export const assertAllReadBuilds = (nodes: readonly Node[]): void =>
  assertAllAt(nodes, 2, "builds from steps");

/**
 * A node of an earlier release would make a project's template without its owner, and so share it.
 * @throws AppError upgrade_incomplete
 */
export const assertAllKnowProjects = (nodes: readonly Node[]): void =>
  assertAllAt(nodes, 3, "projects");

/** @throws AppError upgrade_incomplete */
export const assertAllReadCopyOptions = (nodes: readonly Node[]): void =>
  assertAllAt(nodes, 3, "copies with a symbolic mode or with the parents of a stage's files");

/**
 * A node of an earlier release can't read their jobs, and would place them on every node.
 * @throws AppError upgrade_incomplete
 */
export const assertAllKnowStorageOptions = (nodes: readonly Node[]): void =>
  assertAllAt(nodes, 3, "templates that are on demand or expire");

/** An earlier release refuses a snapshot of a machine that reports its free memory. */
export const allKnowBalloons = (nodes: readonly Node[]): boolean =>
  nodesBelow(nodes, 3).length === 0;

/** An earlier release would collect the files of a base while other nodes fetch them. */
export const allKnowSharedBases = (nodes: readonly Node[]): boolean =>
  nodesBelow(nodes, 3).length === 0;

/**
 * Gives a probe without a path the default path that nodes of level 1 insert when they read it, as
 * long as there are any. Nodes would otherwise hold different values under one version.
 */
export function withCommonProbe(
  request: CreateFromImageRequest,
  nodes: readonly Node[],
): CreateFromImageRequest {
  const overrides = request.container_overrides;
  if (overrides?.probe === undefined || nodesBelow(nodes, 2).length === 0) return request;
  const probe = { ...overrides.probe, path: overrides.probe.path ?? "/health" };
  return { ...request, container_overrides: { ...overrides, probe } };
}

/**
 * Moves the versions of the guest files to a field that nodes of level 1 don't read, as long as
 * there are any. They take every replica from other files for stale and refuse to resolve to it,
 * although this release runs it. Blank versions are unknown to them, which they accept.
 */
export function hideGuestVersions(fact: NodeFact, nodes: readonly Node[]): NodeFact {
  const isMixed = nodesBelow(nodes, 2).some((id) => id !== fact.node_id);
  if (!isMixed || fact.driver !== "qemu") return fact;
  const { guest_image_version, agent_version } = fact;
  const guest_versions = { guest_image_version, agent_version };
  return { ...fact, guest_image_version: "", agent_version: "", guest_versions };
}

/** Undoes `hideGuestVersions`. */
export const showGuestVersions = <F extends NodeFact | undefined>(fact: F): F =>
  fact?.guest_versions === undefined ? fact : { ...fact, ...fact.guest_versions };
