/** Gives each guest the present policy of its project: at its start, and while it runs. */
import { isDeepStrictEqual } from "node:util";
import {
  type GuestSpec,
  type ProjectPolicy,
  type RuntimeDriver,
  type SandboxInfo,
  assertDriverEnforces,
  toPolicy,
  withProjectPolicy,
  type Project,
} from "../../../domain/index.ts";

export interface GuestPolicyDeps {
  readonly driver: RuntimeDriver;
  /** Absent where there are no projects. */
  readonly projects?: {
    find(name: string): Project | undefined;
    onChange(listener: (name: string) => void): () => void;
  };
}

/** A sandbox, a template or a build. */
export type GuestOwner = Pick<SandboxInfo, "project" | "project_policy">;

/** A sandbox keeps its last policy while the node lacks the record, as after a long absence. */
export function findPolicy(
  { projects }: GuestPolicyDeps,
  owner: GuestOwner,
): ProjectPolicy | undefined {
  const project = owner.project === undefined ? undefined : projects?.find(owner.project);
  return project === undefined ? owner.project_policy : toPolicy(project);
}

/** @throws AppError driver_unsupported */
export function restrictGuest(
  deps: GuestPolicyDeps,
  guest: GuestSpec,
  owner: GuestOwner,
): GuestSpec {
  const policy = findPolicy(deps, owner);
  assertDriverEnforces(deps.driver, policy);
  const restricted = withProjectPolicy(guest, policy);
  return owner.project === undefined ? restricted : { ...restricted, isOfProject: true };
}

/** Gives a running guest the rules and rates of `guest`. */
export async function updateGuest(
  driver: RuntimeDriver,
  id: string,
  guest: GuestSpec,
): Promise<void> {
  if (driver.capabilities.networkRules) await driver.setNetwork(id, guest);
  await driver.limitDisks?.(id, guest.limits ?? {});
}

/** Reports each change of one project's policy. @returns the function that unsubscribes */
export function watchPolicy(
  deps: GuestPolicyDeps,
  owner: GuestOwner,
  listener: () => void,
): () => void {
  let known = findPolicy(deps, owner);
  const unsubscribe = deps.projects?.onChange((name) => {
    if (name !== owner.project) return;
    const before = known;
    known = findPolicy(deps, owner);
    if (!isDeepStrictEqual(before, known)) listener();
  });
  return () => unsubscribe?.();
}
