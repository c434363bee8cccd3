/** Adds to a request's guest what this node and the guest's project decide. */
import {
  type GuestSpec,
  type RuntimeDriver,
  type SandboxRequest,
  declinesNodeCa,
  toGuestSpec,
  withNodeCertificates,
} from "../../../domain/index.ts";
import type { NodeDeps } from "./node-deps.ts";
import { type GuestOwner, type GuestPolicyDeps, restrictGuest } from "./guest-policy.ts";

export interface NodeTrustDeps extends NodeDeps<"readNodeCertificates"> {
  readonly driver: Pick<RuntimeDriver, "redirectsToProxy">;
}

/** A driver without the proxy installs no certificates: its guests have those of their image. */
export const listNodeCertificates = (
  { driver, readNodeCertificates }: NodeTrustDeps,
  request: SandboxRequest = {},
): readonly string[] =>
  (driver.redirectsToProxy && !declinesNodeCa(request) && readNodeCertificates?.()) || [];

type NodeGuestDeps = GuestPolicyDeps & NodeDeps<"isolateGuests">;

/** For every call of the driver that gives a guest its rules and limits. @throws AppError driver_unsupported */
export const toRestrictedGuest = (
  deps: NodeGuestDeps,
  request: SandboxRequest,
  owner: GuestOwner,
): GuestSpec => restrictGuest(deps, toGuestSpec(request, deps.isolateGuests), owner);

/** Like `toRestrictedGuest`, for calls that start the guest's command, or install its certificates. */
export const toNodeGuest = (
  deps: NodeTrustDeps & NodeGuestDeps,
  request: SandboxRequest,
  owner: GuestOwner,
): GuestSpec =>
  withNodeCertificates(
    toRestrictedGuest(deps, request, owner),
    listNodeCertificates(deps, request),
  );
