/** Adds to a request's guest what this node decides for all of its guests. */
import {
  type GuestSpec,
  type RuntimeDriver,
  type SandboxRequest,
  declinesNodeCa,
  toGuestSpec,
  withNodeCertificates,
} from "../../../domain/index.ts";
import type { NodeDeps } from "./node-deps.ts";

export interface NodeTrustDeps extends NodeDeps<"readNodeCertificates"> {
  readonly driver: Pick<RuntimeDriver, "redirectsToProxy">;
}

/** A driver without the proxy installs no certificates: its guests have those of their image. */
export const listNodeCertificates = (
  { driver, readNodeCertificates }: NodeTrustDeps,
  request: SandboxRequest = {},
): readonly string[] =>
  (driver.redirectsToProxy && !declinesNodeCa(request) && readNodeCertificates?.()) || [];

/** For calls of the driver that start the guest's command, or install its certificates. */
export const toNodeGuest = (
  deps: NodeTrustDeps & NodeDeps<"isolateGuests">,
  request: SandboxRequest,
): GuestSpec =>
  withNodeCertificates(
    toGuestSpec(request, deps.isolateGuests),
    listNodeCertificates(deps, request),
  );
