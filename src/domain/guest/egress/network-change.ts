/**
 * Applies a request to the network rules that exist, and changes only what the request names.
 * Within one set of rules an allowance always wins, so a denial that must win against an allowance
 * gets a set of its own. A destination must pass every set.
 */
import { AppError } from "../../base/errors.ts";
import { assertNoProblems, invalidField } from "../../base/field-problems.ts";
import { withoutUndefined } from "../../base/fields.ts";
import { MAX_NETWORK_RULES, type NetworkChange } from "../../base/network-schema.ts";
import {
  type Network,
  isWithin,
  isWithinAny,
  parseNetwork,
  parseNetworks,
} from "../../base/networks.ts";
import { DEFAULT_GUEST_SUBNET } from "../network/guest-subnet.ts";
import {
  ALL_TRAFFIC,
  MAX_INHERITED_NETWORKS,
  type NetworkConfig,
  isClosed,
  networkProblems,
} from "./network-rules.ts";

/** A destination must pass each of these sets. */
export interface NetworkRules {
  readonly cube_network_config?: NetworkConfig | undefined;
  readonly inherited_network?: NetworkConfig[] | undefined;
}

interface Entry {
  readonly text: string;
  /** Equal for all spellings of a destination. */
  readonly key: string;
  /** Absent for a domain. */
  readonly network: Network | undefined;
  readonly mayBeHost: boolean;
}

interface RuleSet {
  readonly internet?: boolean | undefined;
  readonly allow: readonly Entry[];
  readonly deny: readonly Entry[];
}

/** Different addresses in these ranges lead to the same place: the host's loopback. */
const HOST_RANGES = parseNetworks([DEFAULT_GUEST_SUBNET, "127.0.0.0/8", "fec0::/64", "::1"]);

function toEntries(texts: readonly string[] = []): Entry[] {
  return texts.map((text) => {
    const network = parseNetwork(text);
    const key = network ? `${network.address.join()}/${network.bits}` : text.trim().toLowerCase();
    return { text, key, network, mayBeHost: !!network && isWithinAny(network, HOST_RANGES) };
  });
}

const EVERYTHING = toEntries([ALL_TRAFFIC]);

const toSet = (config: NetworkConfig = {}): RuleSet => ({
  internet: config.allow_internet_access,
  allow: toEntries(config.allow_out),
  deny: toEntries(config.deny_out),
});

const toTexts = (entries: readonly Entry[]) =>
  entries.length === 0 ? undefined : entries.map(({ text }) => text);

const toConfig = ({ internet, allow, deny }: RuleSet): NetworkConfig =>
  withoutUndefined({
    allow_internet_access: internet,
    allow_out: toTexts(allow),
    deny_out: toTexts(deny),
  });

function without(entries: readonly Entry[], removed: readonly Entry[]): Entry[] {
  const keys = new Set(removed.map(({ key }) => key));
  return entries.filter(({ key }) => !keys.has(key));
}

const union = (first: readonly Entry[], second: readonly Entry[]): Entry[] => [
  ...first,
  ...without(second, first),
];

const contains = (outer: Entry, inner: Entry): boolean =>
  !!outer.network && !!inner.network && isWithin(inner.network, outer.network);

/** A domain may lead to any address. */
const mayOverlap = (allowed: Entry, denied: Entry): boolean =>
  allowed.network === undefined ||
  allowed.mayBeHost ||
  denied.mayBeHost ||
  contains(allowed, denied) ||
  contains(denied, allowed);

const isSetClosed = (set: RuleSet): boolean =>
  set.internet === false || listDenials(set).length < set.deny.length;

/** Leaves out the entry that denies everything. */
const listDenials = ({ deny }: RuleSet): Entry[] => without(deny, EVERYTHING);

/** Takes away the denial of everything, without which a domain has no meaning. */
const toOpen = (set: RuleSet): RuleSet => ({
  allow: set.allow.filter(({ network }) => network !== undefined),
  deny: listDenials(set),
});

/** Returns a set that denies those entries, except the allowed addresses among them. */
const toDenyingSet = (deny: readonly Entry[], allowed: readonly Entry[]): RuleSet => ({
  allow: allowed.filter((entry) => deny.some((denied) => contains(denied, entry))),
  deny,
});

/** Lists the denials that no allowance of their own set overrides as a whole. */
const listEffectiveDenials = (set: RuleSet): Entry[] =>
  listDenials(set).filter((denied) => !set.allow.some((entry) => contains(entry, denied)));

/**
 * An allowance lifts a denial only by being an exception to it. The first result keeps the denials
 * that a wider range or a domain would otherwise override.
 */
function addAllowed(set: RuleSet, added: readonly Entry[]): [RuleSet, RuleSet] {
  const changed = { ...set, allow: union(set.allow, added), deny: without(set.deny, added) };
  const overridden = without(listEffectiveDenials(set), added).filter((denied) =>
    added.some((entry) => mayOverlap(entry, denied) && !contains(denied, entry)),
  );
  return [toDenyingSet(overridden, changed.allow), changed];
}

/** Adds exceptions to a set that is not the guest's own, and leaves out what that set allows anyway. */
function addExceptions(set: RuleSet, added: readonly Entry[]): RuleSet[] {
  return addAllowed(set, isSetClosed(set) ? added : toDenyingSet(set.deny, added).allow);
}

/** The first result keeps the denials that the set's earlier allowances would override. */
function addDenied(set: RuleSet, wanted: RuleSet): [RuleSet, RuleSet] {
  const denials = listDenials(wanted);
  const earlier = (isSetClosed(wanted) ? [] : without(set.allow, wanted.allow)).filter(
    (entry) => !denials.some((denied) => contains(denied, entry)),
  );
  const overridden = listEffectiveDenials(wanted).filter((denied) =>
    earlier.some((entry) => mayOverlap(entry, denied)),
  );
  const changed = {
    internet: wanted.internet ?? set.internet,
    allow: union(earlier, wanted.allow),
    deny: union(set.deny, wanted.deny),
  };
  return [toDenyingSet(overridden, wanted.allow), changed];
}

/** Whether an exception of the first set could override a denial of the second set. */
const mayOverride = ({ allow }: RuleSet, other: RuleSet): boolean =>
  without(allow, other.allow).some((entry) =>
    other.deny.some((denied) => mayOverlap(entry, denied)),
  );

/** Joins the sets that mean the same as one set, and drops those that deny nothing. */
function simplify(sets: readonly RuleSet[]): RuleSet[] {
  const result: RuleSet[] = [];
  for (const set of sets.filter((each) => isSetClosed(each) || each.deny.length > 0)) {
    const index = result.findIndex(
      (other) =>
        ![set, other].some(isSetClosed) && !mayOverride(set, other) && !mayOverride(other, set),
    );
    const other = result[index];
    if (other === undefined) result.push(set);
    else
      result[index] = { allow: union(other.allow, set.allow), deny: union(other.deny, set.deny) };
  }
  return result;
}

export const listRuleSets = (rules: NetworkRules): NetworkConfig[] => [
  ...(rules.inherited_network ?? []),
  rules.cube_network_config ?? {},
];

/** Lists the entries of `remove` that none of the sets has. */
export function findMissingRules(sets: readonly NetworkConfig[], remove: readonly string[]) {
  const present = sets.map(toSet).flatMap(({ allow, deny }) => [...allow, ...deny]);
  return without(toEntries(remove), present).map(({ text }) => text);
}

/** Adds the denial of everything else to a request that has only an allow list. */
export function closeAllowList<Change extends NetworkConfig | undefined>(change: Change): Change {
  const { allow_internet_access, allow_out, deny_out } = change ?? {};
  if (allow_internet_access !== undefined || allow_out === undefined) return change;
  // An empty list allows nothing, unless the client just sends both lists without entries.
  const isLone = deny_out === undefined || (deny_out.length === 0 && allow_out.length > 0);
  return isLone ? { ...change, allow_internet_access: false } : change;
}

/** Like `closeAllowList`, for a later change: an allow list that exists gets the new entries. */
export const extendAllowList = (rules: NetworkRules, change: NetworkChange): NetworkChange =>
  change.replace !== true && listRuleSets(rules).some(isClosed) ? change : closeAllowList(change);

/**
 * Here `allow_out` only adds exceptions; see `closeAllowList`.
 * @param parent pointer to the change in its request
 * @throws AppError invalid_request
 */
export function applyNetworkChange(
  rules: NetworkRules,
  change: NetworkChange,
  parent = "",
): { cube_network_config: NetworkConfig; inherited_network: NetworkConfig[] } {
  const { replace = false, remove = [] } = change;
  const before = listRuleSets(replace ? {} : rules);
  const [missing] = findMissingRules(before, remove);
  if (missing !== undefined)
    throw invalidField(`${parent}/remove/${remove.indexOf(missing)}`, "names no present rule");
  const [wanted, removed] = [toSet(change), toEntries(remove)];
  const remaining = before.map(toSet).map((set) => {
    const rest = { ...set, allow: without(set.allow, removed), deny: without(set.deny, removed) };
    return wanted.internet === true || !isSetClosed(rest)
      ? { ...toOpen(rest), internet: rest.internet || undefined }
      : rest;
  });
  const [keptDenials, allowing] = addAllowed(remaining.pop() ?? toSet(), wanted.allow);
  const [newDenials, own] = addDenied(allowing, wanted);
  const others = remaining
    .flatMap((set) => addExceptions(set, wanted.allow))
    // A complete allow list takes the place of the earlier allow lists.
    .map((set) => (isSetClosed(wanted) && isSetClosed(set) ? toOpen(set) : set));
  const inherited = simplify([keptDenials, newDenials, ...others]);
  // An allow list of another set has already got the domains.
  const isOpen = !isSetClosed(own) && inherited.some(isSetClosed);
  const result = {
    cube_network_config: toConfig(isOpen ? { ...own, allow: toOpen(own).allow } : own),
    inherited_network: inherited.map(toConfig),
  };
  assertFits([own, ...inherited]);
  return result;
}

function assertFits(sets: readonly RuleSet[]): void {
  const isLong = sets.some(
    ({ allow, deny }) => Math.max(allow.length, deny.length) > MAX_NETWORK_RULES,
  );
  if (!isLong && sets.length <= MAX_INHERITED_NETWORKS + 1) return;
  const what = isLong
    ? `a list of network rules would have more than ${MAX_NETWORK_RULES} entries`
    : `the network rules would need more than ${MAX_INHERITED_NETWORKS + 1} sets`;
  throw new AppError("invalid_request", `${what}: remove rules, or replace them all`);
}

/**
 * Checks the entries of a change. With `rules`, also that its domains have an effect on them.
 * @throws AppError invalid_request naming every invalid entry
 */
export function assertNetworkChange(change: NetworkChange, parent = "", rules?: NetworkRules) {
  const takesDomains = rules === undefined || listRuleSets(rules).some(isClosed);
  const checked = takesDomains ? { ...change, allow_internet_access: false } : change;
  assertNoProblems(networkProblems(checked, parent));
}

/** Returns a copy of a request with changed rules. @throws as `applyNetworkChange` */
export function withNetworkChange<Rules extends NetworkRules>(
  rules: Rules,
  change: NetworkChange,
  parent = "",
): Rules {
  const { cube_network_config, inherited_network: sets } = applyNetworkChange(
    rules,
    change,
    parent,
  );
  const inherited_network = sets.length === 0 ? undefined : sets;
  return withoutUndefined({ ...rules, cube_network_config, inherited_network });
}

/**
 * Like `applyNetworkChange`, for a project or a build, which have room for one set of rules.
 * @throws AppError invalid_request
 */
export function changeSingleSet(
  rules: NetworkRules,
  change: NetworkChange,
  parent: string,
): NetworkConfig {
  assertNetworkChange(change, parent);
  const changed = applyNetworkChange(rules, change, parent);
  assertNetworkChange(change, parent, changed);
  if (changed.inherited_network.length === 0) return changed.cube_network_config;
  const [only, more] = simplify(listRuleSets(changed).map(toSet));
  if (more === undefined) return toConfig(only ?? toSet());
  const denied = changed.inherited_network.flatMap(({ deny_out = [] }) => deny_out).slice(0, 5);
  const what = denied.length === 0 ? "the present rules" : `the denial of ${denied.join(", ")}`;
  throw new AppError(
    "invalid_request",
    `one set of network rules cannot keep ${what}, because an allowed range or domain would ` +
      "take precedence: remove either rule, or replace all rules",
  );
}
