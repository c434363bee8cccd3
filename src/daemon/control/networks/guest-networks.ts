/** Derives a guest's addresses, and the names that it sees, from the records of its networks. */
import {
  type GuestNetworks,
  type NameEntry,
  type NetworkMember,
  listMemberNames,
  listServedNames,
  parseSubnet,
  toAddressNumber,
  usesNameServer,
} from "../../../domain/index.ts";
import type { Membership } from "./network-index.ts";

/** `unknown`: it was running, and its node does not respond. */
export type MemberState = "running" | "stopped" | "unknown";

/** Returns the names that the links of `own` give to a member. */
const listLinkNames = ({ links = [] }: NetworkMember, member: NetworkMember): string[] =>
  links
    .filter(({ name }) =>
      [member.sandbox_id, ...listServedNames(member)].some(
        (other) => other.toLowerCase() === name.toLowerCase(),
      ),
    )
    .map(({ alias }) => alias);

/** Returns the entries of a network's links, and then those of its members. */
function listEntries(
  { network, member: own }: Membership,
  isListed: (member: NetworkMember) => boolean,
): NameEntry[][] {
  const domain = network.domain ?? network.name;
  const members = network.members.filter(isListed);
  return [
    members.map((member) => ({
      address: member.address,
      domain,
      names: listLinkNames(own, member),
    })),
    members.map((member) => ({ address: member.address, domain, names: listServedNames(member) })),
  ].map((entries) => entries.filter(({ names }) => names.length > 0));
}

/** Resolvers differ in which of several lines they take, so a link's alias is on no other line. */
function listHostLines({ network, member: own }: Membership): string[] {
  const aliases = new Set(own.links?.map(({ alias }) => alias.toLowerCase()));
  return network.members.flatMap((member) => {
    const names = [
      ...listMemberNames(member).filter((name) => !aliases.has(name.toLowerCase())),
      ...listLinkNames(own, member),
    ];
    return names.length === 0 ? [] : `${member.address}\t${names.join(" ")}`;
  });
}

/** @param ownNames the guest's host name, after its form with the domain */
export function toGuestNetworks(
  memberships: readonly Membership[],
  ownNames: readonly string[],
  readState: (member: NetworkMember) => MemberState,
): GuestNetworks {
  const plain = {
    addresses: memberships.map(({ network, member }) => ({
      address: toAddressNumber(member.address),
      mask: parseSubnet(network.subnet).mask,
      interface: member.interface,
      mtu: network.mtu,
    })),
    hosts: memberships.flatMap(listHostLines),
  };
  if (!memberships.some(({ member }) => usesNameServer(member))) return plain;
  const ranks = (["running", "unknown"] as const).flatMap((state) =>
    memberships.flatMap((own) =>
      listEntries(
        own,
        (member) => (member === own.member ? "running" : readState(member)) === state,
      ),
    ),
  );
  const hosts = memberships.map(({ member }) => `${member.address}\t${ownNames.join(" ")}`);
  return { ...plain, nameServer: { hosts, ranks } };
}
