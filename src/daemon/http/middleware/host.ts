/**
 * Prevents DNS rebinding. A web page under another name that resolves to this host sends that name
 * in the Host header, and is rejected. IP literals, localhost and configured names are allowed.
 * Browsers can't reach the unix socket.
 */
import { isIP } from "node:net";
import { AppError } from "../../../domain/index.ts";
import { hostName } from "../kit/shared-address.ts";
import type { ListenerKind } from "../kit/ports.ts";

const WILDCARD = "*.";
const LOCAL = "sandbox.localhost";

/**
 * Domains whose names belong to sandboxes: `sandbox.localhost`, and those that are allowed as
 * `*.DOMAIN`. Of the daemon itself they have only E2B's API, at `api.DOMAIN`: browsers let pages of
 * one domain share more than others, so the status page must not be there.
 */
export function createSandboxDomains(allowedHosts: readonly string[]) {
  const wild = allowedHosts.filter((name) => name.startsWith(WILDCARD));
  const domains = [LOCAL, ...wild.map((name) => hostName(name.slice(WILDCARD.length)))];
  const has = (name: string): boolean =>
    domains.some((domain) => name === domain || name.endsWith(`.${domain}`));
  return {
    has,
    isApi: (name: string): boolean =>
      name.startsWith("api.") && (has(name) || /^api\.[^.]+\.localhost$/.test(name)),
  };
}

const hintFor = (name: string): string =>
  name.startsWith("api.")
    ? `add "*.${name.slice("api.".length)}" to allowed_hosts for E2B's clients`
    : "use an IP address, localhost, or add the name to allowed_hosts";

/** Returns a check for the names that no other web site can have: ours, and those of sandboxes. */
export function createOwnNameCheck(allowedHosts: readonly string[]): (name: string) => boolean {
  const names = new Set(["localhost", ...allowedHosts.map(hostName)]);
  const domains = createSandboxDomains(allowedHosts);
  return (name) =>
    names.has(name) || name.endsWith(".localhost") || isIP(name) !== 0 || domains.has(name);
}

export type HostCheck = (listener: ListenerKind, hostHeader: string | undefined) => void;

/** @returns a check that throws AppError host_not_allowed */
export function createHostCheck(allowedHosts: readonly string[]): HostCheck {
  const isOwnName = createOwnNameCheck(allowedHosts);
  const domains = createSandboxDomains(allowedHosts);
  // Cache of accepted Host values. Its size is limited, because anybody may send more.
  const passed = new Set<string>();
  return (listener, hostHeader) => {
    if (listener !== "tcp") return;
    const header = hostHeader ?? "";
    if (passed.has(header)) return;
    const name = hostName(header);
    if (domains.has(name) && !domains.isApi(name)) {
      const what = `the name ${JSON.stringify(name)} belongs to sandboxes, not to this daemon`;
      const hint = "open the daemon by its address or a name of another domain";
      throw new AppError("host_not_allowed", what, { meta: { hint } });
    }
    if (!isOwnName(name)) {
      throw new AppError(
        "host_not_allowed",
        `host ${JSON.stringify(name.slice(0, 256))} is not a name of this daemon`,
        { meta: { hint: hintFor(name) } },
      );
    }
    if (passed.size < 64) passed.add(header);
  };
}
