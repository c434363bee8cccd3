/** What a node can enforce on its VMs, which depends on its kernel and its service manager. */
import { z } from "zod";

/** The controllers that the cgroups of VMs use. */
export const CGROUP_CONTROLLERS = ["cpu", "io", "memory", "pids"] as const;

export const hostIsolationSchema = z.looseObject({
  landlock: z.number().int().describe("version of Landlock, which limits a VM's files; 0: none"),
  seccomp: z.boolean().describe("whether a VM's sockets, signals and system calls are limited"),
  cgroup_controllers: z
    .array(z.string().max(64))
    .max(16)
    .describe("the controllers that apply to each VM: cpu, io, memory, pids"),
  reaches_open_api: z
    .boolean()
    .optional()
    .describe("the node's VMs can connect to its API, and that API needs no token"),
  lacks_ping: z.boolean().optional().describe("the host does not allow guests to ping"),
  subnet_conflict: z
    .string()
    .max(4_096)
    .optional()
    .describe("says which address or route of the host overlaps guest_subnet"),
  cgroup_problem: z.string().max(4_096).optional().describe("why VMs get no cgroups"),
  memory_limit: z
    .looseObject({
      bytes: z.number(),
      is_of_host: z
        .boolean()
        .describe("the limit is the host's memory, because the daemon's cgroup has no lower limit"),
      kills_all: z.boolean().describe("the kernel would kill the daemon and all VMs together"),
    })
    .optional()
    .describe("near this limit the node pauses the sandboxes that grow"),
});
export type HostIsolation = z.infer<typeof hostIsolationSchema>;
