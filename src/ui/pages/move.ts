/** The choice of the node that something moves to. */
import type { NodeFact } from "../../domain/index.ts";
import { nodeChoices } from "../models/run-form.ts";
import type { Confirmation } from "./confirm.ts";

/** @param from the node that is left out */
export function targetField(
  nodes: readonly NodeFact[],
  from?: string,
): Pick<Confirmation, "inputs" | "blocked"> {
  const choices = nodeChoices(nodes).filter(([id]) => id !== from);
  if (choices.length === 0) return { blocked: "No other node is healthy and free of a drain." };
  const options = [["", "The least loaded node that fits"] as const, ...choices];
  const hint = "The page waits until the move has ended";
  return { inputs: [{ name: "node", label: "To node", hint, kind: "select", options, flag: "" }] };
}

/** The API's request for a form with `targetField`. */
export const moveBody = (form: Readonly<Record<string, string>>): string =>
  JSON.stringify({ node: form["node"] || undefined });
