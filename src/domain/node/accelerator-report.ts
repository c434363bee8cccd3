/** What the start, the log, systemd's status, the page and `doctor` say about an accelerator. */
import { describeAccelerator, findAccelerator, type AcceleratorState } from "./accelerator.ts";
import type { NodeFact } from "./node-fact.ts";

export const EMULATION_WARNING =
  "emulated guests are about ten times slower, and not for untrusted code";

const WAITING_ADVICE =
  'the node continues by itself when KVM works; accelerator = "emulation" gives KVM up, which is ' +
  "not for untrusted code, and cannot resume memory that was saved with KVM";

export interface AcceleratorReport {
  readonly state: AcceleratorState;
  /** The accelerator and its cause, such as "emulation, because /dev/kvm does not exist". */
  readonly summary: string;
  /** The consequence and the remedy. Undefined if there is nothing to do. */
  readonly advice: string | undefined;
}

/** The diagnosis may be absent: a project's callers get none. */
export function adviseOnAccelerator(node: NodeFact): string | undefined {
  const [state, remedy] = [findAccelerator(node), node.kvm_diagnosis?.remedy];
  if (state === "waiting") return `${remedy ?? "make /dev/kvm work"}; ${WAITING_ADVICE}`;
  if (state !== "emulation") return remedy;
  return remedy === undefined ? EMULATION_WARNING : `${EMULATION_WARNING}; for KVM, ${remedy}`;
}

/** Undefined if the node's driver names no accelerator. */
export function reportAccelerator(node: NodeFact): AcceleratorReport | undefined {
  const state = findAccelerator(node);
  if (state === undefined) return undefined;
  const cause = node.kvm_diagnosis === undefined ? "" : `, because ${node.kvm_diagnosis.cause}`;
  const others = (node.architectures ?? [])
    .filter((name) => state === "kvm" && findAccelerator(node, name) !== "kvm")
    .map((name) => `; ${name} guests are emulated`);
  const summary = [describeAccelerator(node), cause, ...others].join("");
  return { state, summary, advice: adviseOnAccelerator(node) };
}
