/** Counts the requests that a daemon has sent to other members in vain. */
import type { Customer } from "./projects.ts";

/** These protocols look for absent members in the background, or need only a majority. */
const BACKGROUND = ["probe", "join", "feed", "register"];

/** @returns the counts of the operator's node, by protocol */
export async function countFailedRequests(operator: Customer): Promise<Record<string, number>> {
  const { messages } = await operator.json("GET", "/v1/cluster");
  return Object.fromEntries(
    Object.entries(messages as Record<string, number>).flatMap(([name, count]) => {
      const [outcome, protocol = ""] = name.split(":");
      return outcome === "unreachable" && !BACKGROUND.includes(protocol)
        ? [[protocol, count] as const]
        : [];
    }),
  );
}
