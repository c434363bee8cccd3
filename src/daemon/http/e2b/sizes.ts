/** The processors and memory that E2B's clients choose for a sandbox. */
import { z } from "zod";
import {
  MAX_GUEST_SIZE,
  MIN_GUEST_MEMORY_MIB,
  withoutUndefined,
  type SandboxInfo,
} from "../../../domain/index.ts";
import { notOffered } from "./body.ts";

export const sizeSchema = z.object({
  cpuCount: z.int().min(1).max(MAX_GUEST_SIZE.cpus).optional(),
  memoryMB: z.int().min(MIN_GUEST_MEMORY_MIB).max(MAX_GUEST_SIZE.memoryMib).optional(),
});
type Size = z.infer<typeof sizeSchema>;

export const toSizeFields = ({ cpuCount: cpus, memoryMB }: Size) =>
  withoutUndefined({ cpus, memory: memoryMB === undefined ? undefined : `${memoryMB}Mi` });

/**
 * Returns the resize that follows a resume. As at E2B, a running sandbox keeps its size, and a
 * paused sandbox keeps its memory if the request has less.
 * @throws AppError invalid_request for a size that the sandbox cannot reach
 */
export function toResize(sandbox: SandboxInfo, { cpuCount, memoryMB }: Size) {
  const { status, cpu_count: cpus = 1, memory_mib: memoryMib = 0 } = sandbox;
  if (status !== "PAUSED") return undefined;
  const { max_cpu_count = cpus, max_memory_mib = memoryMib } = sandbox;
  if ((cpuCount ?? 0) > max_cpu_count)
    throw notOffered("cpuCount", `can be at most ${max_cpu_count} for this sandbox`);
  if ((memoryMB ?? 0) > max_memory_mib)
    throw notOffered("memoryMB", `can be at most ${max_memory_mib} for this sandbox`);
  const fields = toSizeFields({
    cpuCount: cpuCount === cpus ? undefined : cpuCount,
    memoryMB: (memoryMB ?? 0) > memoryMib ? memoryMB : undefined,
  });
  return Object.keys(fields).length === 0 ? undefined : fields;
}
