/** Network rules in words, for the command line and the page. */
import type { EgressRequest, SecretUse } from "./egress.ts";
import { formatHttpRule } from "./http-rule-text.ts";
import type { NetworkConfig } from "./network-rules.ts";

/** Blank for rules that deny nothing. */
export function formatNetworkRules(config: NetworkConfig = {}): string {
  const { allow_out = [], deny_out = [], allow_internet_access } = config;
  const denied = allow_internet_access === false ? "everything" : deny_out.join(", ");
  if (denied === "") return "";
  return allow_out.length === 0
    ? `denies ${denied}`
    : `denies ${denied}, except ${allow_out.join(", ")}`;
}

/** Explains a sandbox's `suspended_network`. */
export const formatNoWayOut = (suspended: NetworkConfig | undefined): string | undefined =>
  suspended &&
  `none until it joins a network that is not internal; then it ${formatNetworkRules(suspended) || "denies nothing"}`;

/** Rows about a sandbox's secrets, HTTP rules and proxy; blank for what it lacks. */
export const formatEgress = ({ secrets = [], rules = [], proxy }: EgressRequest = {}) => ({
  secrets: secrets.map(({ name, variable }) => `${name} as ${variable}`).join(", "),
  rules: rules.map(formatHttpRule).join("; "),
  proxy: proxy?.url ?? "",
});

/** Reads `NAME[=VARIABLE]`. */
export function parseSecretUse(text: string): SecretUse {
  const at = text.indexOf("=");
  return at < 0 ? { name: text } : { name: text.slice(0, at), variable: text.slice(at + 1) };
}
