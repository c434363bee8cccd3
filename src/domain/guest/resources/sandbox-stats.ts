/** Measurements of what a sandbox uses. */
import { z } from "zod";

const bytes = z.number().nonnegative();

export const sandboxStatsSchema = z.object({
  sandbox_id: z.string(),
  at: z.string(),
  cpu_count: z.number(),
  cpu_used_pct: z
    .number()
    .optional()
    .describe("recent use, in percent of all the sandbox's processors"),
  cpu_ms: z
    .number()
    .optional()
    .describe("processor time on the host since the sandbox began to run"),
  memory_host_bytes: bytes
    .optional()
    .describe("memory on the host; memory that several sandboxes share is divided among them"),
  memory_total_bytes: bytes.describe(
    "as seen inside the sandbox, like memory_used_bytes, memory_cache_bytes, " +
      "disk_total_bytes and disk_used_bytes",
  ),
  memory_used_bytes: bytes.optional(),
  memory_cache_bytes: bytes.optional(),
  disk_total_bytes: bytes.optional(),
  disk_used_bytes: bytes.optional(),
  disk_host_bytes: bytes.optional().describe("disk space of the sandbox's own files on the host"),
  network_received_bytes: bytes.optional(),
  network_sent_bytes: bytes.optional(),
  container: z
    .object({
      pids: z.number().describe("processes and threads"),
      memory_bytes: bytes.describe("memory use, including cached files"),
      inactive_file_bytes: bytes.describe("the cached files that the kernel would drop first"),
    })
    .optional()
    .describe("with `guest.container`: resource use of the container's cgroup"),
});
export type SandboxStats = z.infer<typeof sandboxStatsSchema>;

/** Bytes that have passed a guest's network card, as its host has counted them. */
export interface GuestTraffic {
  readonly sentBytes: number;
  readonly receivedBytes: number;
}

/** Resources of the host that a sandbox takes. */
export interface DriverUse {
  /**
   * Processor time since the start of its process. Absent without a process, like `memoryBytes`.
   */
  readonly cpuMs?: number;
  readonly memoryBytes?: number;
  /**
   * The part of that memory that no other sandbox shares, and that another sandbox would need as
   * well.
   */
  readonly ownMemoryBytes?: number;
  readonly diskBytes: number;
}

/** Use of a guest's resources, as it reports that itself. */
export interface GuestUse {
  readonly memoryTotalBytes: number;
  readonly memoryUsedBytes: number;
  readonly memoryCacheBytes: number;
  readonly diskTotalBytes: number;
  readonly diskUsedBytes: number;
  readonly container?: SandboxStats["container"];
  readonly receivedBytes: number;
  readonly sentBytes: number;
}
