/** Keeps a start from the members that do not know its fields, or give them another meaning. */
import {
  AppError,
  type RunSandboxRequest,
  type SandboxRequest,
  assertChangesRules,
  changesRules,
  listRuleSets,
  toGuestNetwork,
} from "../../../domain/index.ts";

export type ListMembers = () => readonly {
  readonly node_id: string;
  readonly features?: readonly string[] | undefined;
}[];

/** A sandbox may move to any member. @throws AppError upgrade_incomplete */
export function assertFieldsKnown(
  { guest, mounts = [], hide_localhost }: RunSandboxRequest,
  template: SandboxRequest | undefined,
  listMembers: ListMembers,
): void {
  const assertFeature = (feature: string, subject: string): void => {
    const nodes = listMembers().flatMap(({ node_id, features }) =>
      features?.includes(feature) ? [] : node_id,
    );
    if (nodes.length === 0) return;
    const text = `${subject} needs this release on all nodes: upgrade ${nodes.join(", ")}`;
    throw new AppError("upgrade_incomplete", text, { meta: { nodes } });
  };
  if (guest?.mac_address !== undefined) assertFeature("mac_addresses", "a MAC address");
  if (mounts.some(({ subpath }) => subpath !== undefined)) assertFeature("subpaths", "a subpath");
  if (hide_localhost !== undefined || template?.hide_localhost === true)
    assertFeature("hidden_localhost", "hiding the guest's loopback");
}

interface RuledStart {
  readonly request: RunSandboxRequest;
  readonly template: SandboxRequest | undefined;
  /** The only node that may start the sandbox. */
  readonly nodeId: string | undefined;
  readonly among: readonly string[] | undefined;
}

/** 0.5.0 would take the request's rules in place of the template's, and refuses the new fields. */
function needsRuleChanges({ request: { network, egress }, template = {} }: RuledStart): boolean {
  if ((network?.replace ?? network?.remove ?? egress?.replace) !== undefined) return true;
  const hasHttpRules = (template.egress?.rules?.[0] ?? template.egress?.proxy) !== undefined;
  if (hasHttpRules && (egress?.rules ?? egress?.proxy) !== undefined) return true;
  if (network === undefined || toGuestNetwork(network).isolated === true) return false;
  return listRuleSets(template).some((rules) => toGuestNetwork(rules).network !== undefined);
}

/**
 * Returns the only nodes that may start the sandbox, or undefined for all nodes.
 * @throws AppError upgrade_incomplete
 */
export function limitToRuleChangers(
  start: RuledStart,
  listMembers: ListMembers,
): readonly string[] | undefined {
  const { nodeId, among } = start;
  if (!needsRuleChanges(start)) return among;
  const members = listMembers();
  if (members.every(changesRules)) return among;
  const wanted = members.filter(({ node_id }) =>
    nodeId === undefined ? (among?.includes(node_id) ?? true) : node_id === nodeId,
  );
  const [first] = wanted;
  if (first !== undefined && !wanted.some(changesRules)) assertChangesRules(first);
  return members
    .filter(changesRules)
    .map(({ node_id }) => node_id)
    .filter((id) => among?.includes(id) ?? true);
}
