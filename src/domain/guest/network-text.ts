/** Network rules in words, for the command line and the page. */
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
