/** Texts for the confirmation of a redo. Pure. */
import { REDO_MODES, isAppError } from "../../domain/index.ts";
import type { NodeFact, RedoMode, RedoPreview, RedoRequest } from "../../domain/index.ts";
import { count } from "../frame/format.ts";
import { nodeStatus, type Status } from "../frame/status.ts";
import { sentence } from "./templates.ts";

/** Choices of the form or of the address. */
export interface RedoForm {
  readonly mode: RedoMode;
  readonly nodes: readonly string[];
  readonly memoryOnly: boolean;
}

/** Reads untrusted text. Unknown values become ALL. */
export function readRedo(values: {
  readonly mode: string | undefined;
  readonly nodes: readonly string[];
  readonly memoryOnly: boolean;
}): RedoForm {
  const mode = REDO_MODES.find((mode) => mode === values.mode) ?? "ALL";
  const isScoped = mode === "NODES" || mode === "FAILED_NODES";
  const nodes = [...new Set(values.nodes.filter((node) => node !== ""))].sort();
  return { mode, nodes: isScoped ? nodes : [], memoryOnly: values.memoryOnly };
}

export const redoRequest = (form: RedoForm): RedoRequest => ({
  redo_mode: form.mode,
  ...(form.nodes.length === 0 ? {} : { distribution_scope: [...form.nodes] }),
  ...(form.memoryOnly ? { memory_only: true } : {}),
});

/** Describes each mode. */
export const MODE_LABELS: Readonly<Record<RedoMode, string>> = {
  ALL: "All nodes that should have a replica",
  NODES: "Only the selected nodes",
  FAILED_ONLY: "Only nodes whose replica has failed",
  FAILED_NODES: "Only selected nodes whose replica has failed",
};

const FROM: Readonly<Record<string, string>> = {
  BUILDING_EXT4: "First the image is pulled and its root filesystem is built again.",
  DISTRIBUTING:
    "Nodes without the root filesystem fetch it. The image starts anew, and each node gets a new snapshot.",
  SNAPSHOTTING:
    "The root filesystem stays unchanged. The image starts anew, and each node gets a new snapshot.",
};

/** Lists the effects, the most important first. */
export function redoEffects(form: RedoForm, preview: RedoPreview): string[] {
  const { nodes } = preview;
  const isSingle = nodes.length === 1;
  return [
    `${count(nodes.length, "node")} ${isSingle ? "makes its replica" : "make their replicas"} again: ` +
      `${shortList(nodes)}.`,
    preview.keeps_memory
      ? "The root filesystem and the memory of the committed sandbox stay unchanged."
      : (FROM[preview.resume_phase] ?? "The work continues where the last job stopped."),
    "Existing replicas stay in service until the new ones are ready. Running sandboxes continue.",
    form.memoryOnly
      ? "If no node that is up has the root filesystem, the redo fails without building anything."
      : "If no node that is up has the root filesystem, the image is pulled and built again.",
  ];
}

const LISTED = 12;

/** Returns the first dozen names and the number of the others. */
export function shortList(names: readonly string[]): string {
  const more = names.length - LISTED;
  return names.slice(0, LISTED).join(", ") + (more > 0 ? ` and ${more} more` : "");
}

/** A redo's preview, or the reason why that redo is impossible. */
export type TriedPreview = RedoPreview | { readonly obstacle: string };

/** Errors that are not the request's fault are thrown. */
export function tryPreview(preview: () => RedoPreview): TriedPreview {
  try {
    return preview();
  } catch (error) {
    if (!isAppError(error) || error.row.status >= 500) throw error;
    if (error.code === "no_failed_template_replicas")
      return { obstacle: "No node has a replica that failed." };
    const { hint } = error.meta;
    return {
      obstacle: [error.message, typeof hint === "string" ? hint : []]
        .flat()
        .map(sentence)
        .join(" "),
    };
  }
}

export interface NodeChoice {
  readonly nodeId: string;
  readonly state: Status;
  /** False for unhealthy and drained nodes, which create no replicas. */
  readonly isOpen: boolean;
  readonly isTicked: boolean;
}

export const nodeChoices = (
  nodes: readonly NodeFact[],
  ticked: readonly string[],
): readonly NodeChoice[] =>
  [...nodes]
    .sort((a, b) => (a.node_id < b.node_id ? -1 : 1))
    .map((node) => ({
      nodeId: node.node_id,
      state: nodeStatus(node),
      isOpen: node.healthy && !node.drained,
      isTicked: ticked.includes(node.node_id),
    }));
