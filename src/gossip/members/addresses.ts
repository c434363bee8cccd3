/**
 * Chooses the addresses that a node publishes. A host also has one for each bridge and each
 * sandbox's interface, and every published address is sent to all members.
 */

import { parseMemberAddress } from "../../system/member-address.ts";

/** Other nodes try the addresses one after the other. A record can have 32. */
const MAX_PUBLISHED = 8;

/**
 * The system lists interfaces in the order of their creation: the host's own first, those of its
 * sandboxes last. Loopback addresses are only published if there are no others.
 */
export function addressesToPublish(own: readonly string[]): string[] {
  const outside = own.filter((address) => !/^\/(ip4\/127\.|ip6\/::1\/)/.test(address));
  return (outside.length > 0 ? outside : own).slice(0, MAX_PUBLISHED);
}

/**
 * Converts the address to a multiaddr. A peer id at its end is removed, because the node at that
 * address authenticates with its own peer id.
 * @throws AppError invalid_request
 */
export function addressToDial(address: string): string {
  const { kind, host, port } = parseMemberAddress(address);
  return `/${kind}/${host}/tcp/${port}`;
}
