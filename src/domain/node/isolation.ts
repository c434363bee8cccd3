/** What a node can enforce on its VMs, which depends on its kernel and its service manager. */
import { z } from "zod";

/** The controllers that the cgroups of VMs use. */
export const CGROUP_CONTROLLERS = ["cpu", "io", "memory", "pids"] as const;

/** What an operator can accept for the guests of projects, by `allow_weak_isolation`. */
export const WEAK_ISOLATIONS = ["no-landlock", "emulation"] as const;
export type WeakIsolation = (typeof WEAK_ISOLATIONS)[number];

const projectRefusalSchema = z.object({
  architecture: z.string().max(64).optional().describe("absent if all guests are concerned"),
  cause: z.string().max(1_024),
  remedy: z.string().max(1_024),
});
export type ProjectRefusal = z.infer<typeof projectRefusalSchema>;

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
  project_refusals: z
    .array(projectRefusalSchema)
    .max(8)
    .optional()
    .describe("why the node runs no guests of projects; absent if it runs them"),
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

interface WithRefusals {
  readonly isolation?: Pick<HostIsolation, "project_refusals"> | undefined;
}

/**
 * Explains why the node runs no guests of projects, in a text that follows the node's name.
 * @param architecture absent if any architecture counts
 */
export function findProjectRefusal(node: WithRefusals, architecture?: string): string | undefined {
  const refusals = node.isolation?.project_refusals?.filter(
    (refusal) =>
      architecture === undefined || (refusal.architecture ?? architecture) === architecture,
  );
  if (refusals === undefined || refusals.length === 0) return undefined;
  const reasons = refusals.map(({ cause, remedy }) => `${cause} (${remedy})`);
  return `runs no guests of projects, because ${reasons.join(", and ")}`;
}

/** Reports whether the node refuses the guests of a template, a build or a sandbox. */
export const refusesGuestsOf = (
  node: WithRefusals,
  { project }: { readonly project?: string | undefined },
  architecture?: string,
): boolean => project !== undefined && findProjectRefusal(node, architecture) !== undefined;
