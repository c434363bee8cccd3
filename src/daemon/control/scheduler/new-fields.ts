/** Keeps a start from the members that are not upgraded, if they would misread its fields. */
import {
  type MemberRelease,
  type RunSandboxRequest,
  type SandboxRequest,
  assertUpgraded,
  isUpgraded,
  listRuleSets,
  toGuestNetwork,
  assertLabelsKnown,
} from "../../../domain/index.ts";

export type ListMembers = () => readonly MemberRelease[];

/** A sandbox may move to any member. @throws AppError upgrade_incomplete */
export function assertFieldsKnown(
  { hide_localhost, labels }: RunSandboxRequest,
  template: SandboxRequest | undefined,
  listMembers: ListMembers,
): void {
  if (hide_localhost !== undefined || template?.hide_localhost === true)
    assertUpgraded(listMembers(), "hiding the guest's loopback");
  assertLabelsKnown(labels, listMembers);
}

interface RuledStart {
  readonly request: RunSandboxRequest;
  readonly template: SandboxRequest | undefined;
  /** The only node that may start the sandbox. */
  readonly nodeId: string | undefined;
  readonly among: readonly string[] | undefined;
}

/** A member that is not upgraded would take the request's rules in place of the template's. */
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
  if (members.every(isUpgraded)) return among;
  const wanted = members.filter(({ node_id }) =>
    nodeId === undefined ? (among?.includes(node_id) ?? true) : node_id === nodeId,
  );
  if (!wanted.some(isUpgraded)) assertUpgraded(wanted, "adding to a template's rules");
  return members
    .filter(isUpgraded)
    .map(({ node_id }) => node_id)
    .filter((id) => among?.includes(id) ?? true);
}
