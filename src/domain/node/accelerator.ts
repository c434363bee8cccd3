/** Reads from a node's fact whether its guests run with KVM. */
import { findSavedArchitecture, getPreferredArchitecture } from "../base/architectures.ts";
import type { NodeFact } from "./node-fact.ts";

export const ACCELERATOR_SETTINGS = ["auto", "kvm", "emulation"] as const;
export type AcceleratorSetting = (typeof ACCELERATOR_SETTINGS)[number];

/** `waiting`: KVM does not work, and the node may not emulate. `trying`: before its first trial. */
export const ACCELERATOR_STATES = ["kvm", "emulation", "waiting", "trying"] as const;
export type AcceleratorState = (typeof ACCELERATOR_STATES)[number];

export type WithAccelerator = Partial<
  Pick<NodeFact, "versions_extra" | "guest_support" | "architectures">
>;

/** Undefined if the node's driver names no accelerator. */
export function findAccelerator(
  node: WithAccelerator,
  architecture = getPreferredArchitecture(node),
): AcceleratorState | undefined {
  const { versions_extra, guest_support } =
    node.guest_support?.other_machines?.find(
      (machine) => findSavedArchitecture(machine.versions_extra) === architecture,
    ) ?? node;
  if (guest_support?.waits_for_kvm === true) return "waiting";
  const name = versions_extra?.["accelerator"];
  if (name === "kvm") return name;
  return name === "tcg" ? "emulation" : name === "" ? "trying" : undefined;
}

export const waitsForKvm = (node: WithAccelerator, architecture?: string): boolean =>
  findAccelerator(node, architecture) === "waiting";

/** Other drivers answer for their own isolation, so they count as nodes with KVM do. */
export const lacksKvm = (node: WithAccelerator, architecture?: string): boolean =>
  (findAccelerator(node, architecture) ?? "kvm") !== "kvm";

const STATE_TEXTS: Readonly<Record<AcceleratorState, string>> = {
  kvm: "KVM",
  emulation: "emulation",
  waiting: "waiting for KVM",
  trying: "not known yet",
};

export function describeAccelerator(node: WithAccelerator): string | undefined {
  const state = findAccelerator(node);
  return state && STATE_TEXTS[state];
}
