/** Texts about nodes. */
import {
  type NodeFact,
  driverAttention,
  nodeCapabilities,
  waitsForKvm,
} from "../../domain/index.ts";
import { failure, sentence } from "./templates.ts";
import { formatSize } from "../frame/format.ts";

/** Explains whether a node accepts work. */
export function nodeSentence(node: NodeFact): string {
  if (!node.healthy) return "It does not respond. The details below are from its last report.";
  if (waitsForKvm(node))
    return "Waiting for KVM. It starts and resumes no sandbox, and keeps their memory.";
  const [problem] = driverAttention(node, true);
  if (problem !== undefined) return sentence(problem.why);
  if (node.drained) return "Drained. It accepts no new work and keeps its data.";
  return nodeCapabilities(node).runsGuests
    ? `Healthy. It builds templates and runs sandboxes with the ${node.driver} driver.`
    : `Healthy. It builds and delivers templates, but boots no guests (driver ${node.driver}).`;
}

/** Explains the storage mode; blank if everything is normal. */
export const storageMeaning = (storage: NodeFact["storage"]): string =>
  storage.write_error !== undefined
    ? failure(storage.last_error)
    : {
        healthy: "",
        warn: "getting full",
        reject: "no new snapshots",
        delete_only: "only deletions",
        unknown: storage.last_error === "" ? "not measured yet" : failure(storage.last_error),
      }[storage.mode];

/** Free space, with an explanation of the storage mode. */
export function storageText({ storage }: NodeFact): string {
  const free = `${formatSize(storage.free_bytes)} free of ${formatSize(storage.total_bytes)}`;
  const meaning = storageMeaning(storage);
  return meaning === "" ? free : `${free} · ${meaning}`;
}
