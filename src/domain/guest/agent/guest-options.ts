/** Names, mounts and limits inside a guest, as container engines offer them. */
import { z } from "zod";
import { LOG_BYTES } from "../commands/sandbox-log.ts";

/** In the order of Linux's numbers. */
export const ULIMIT_NAMES = [
  ...(["cpu", "fsize", "data", "stack", "core", "rss", "nproc", "nofile", "memlock"] as const),
  ...(["as", "locks", "sigpending", "msgqueue", "nice", "rtprio", "rttime"] as const),
] as const;

const word = z.string().regex(/^[!-~]{1,255}$/, "must be one word of at most 255 characters");
const address = z.union([z.ipv4(), z.ipv6()], "must be an IP address");
const folder = z
  .string()
  .max(1_024)
  .regex(/^\/+[^/\0][^\0]*$/, "must be an absolute folder below /");
const limit = z.number().min(-1).refine(Number.isInteger, "must be a whole number");

const ulimitSchema = z
  .strictObject({ name: z.enum(ULIMIT_NAMES), soft: limit, hard: limit })
  .refine(
    ({ soft, hard }) => hard === -1 || (soft !== -1 && soft <= hard),
    "must not have a soft limit above its hard limit",
  );

const guestFolderSchema = z.strictObject({
  path: folder.refine((path) => !/\/\.{0,2}(\/|$)/.test(path), "must have no empty parts, . or .."),
  is_file: z.boolean().optional(),
  read_only: z.boolean().optional(),
});
export type GuestFolder = z.infer<typeof guestFolderSchema>;

/** The least values are docker's. */
export const containerLimitsSchema = z
  .strictObject({
    memory_bytes: z
      .number()
      .int()
      .min(6 * 2 ** 20, "must be at least 6 MiB")
      .describe("memory.max of the container's cgroup"),
    cpu_millis: z
      .number()
      .int()
      .min(10)
      .max(64_000)
      .describe("cpu.max of the container's cgroup; 1000 is one processor"),
  })
  .partial();
export type ContainerLimits = z.infer<typeof containerLimitsSchema>;

export const guestOptionsSchema = z
  .strictObject({
    hostname: word.max(64).describe("default: the sandbox's id"),
    domain_name: word.max(64),
    mac_address: z
      .string()
      .regex(
        /^(?!(00:){5}00)[0-9a-f][02468ace](:[0-9a-f]{2}){5}$/,
        "must be a unicast address such as 02:42:ac:11:00:02",
      )
      .describe("MAC address of eth0"),
    hosts: z
      .array(z.strictObject({ name: word, address }))
      .max(128)
      .describe("added to /etc/hosts"),
    dns: z.array(address).max(8).describe("name servers, which the network rules must allow"),
    dns_search: z.array(word).max(16),
    dns_options: z.array(word).max(16),
    tmpfs: z
      .array(
        z.strictObject({
          path: folder,
          options: word
            .optional()
            .describe("options as for mount(8); default: noexec,nosuid,nodev"),
        }),
      )
      .max(32)
      .describe("folders in the guest's memory"),
    shm_bytes: z
      .number()
      .int()
      .positive()
      .describe("size of /dev/shm; default: half of the memory"),
    log_bytes: z
      .number()
      .int()
      .min(LOG_BYTES.min)
      .max(LOG_BYTES.max)
      .describe("size of the log; default: 64 MiB"),
    log_blocking: z
      .boolean()
      .describe("while the daemon is down, the command blocks instead of losing output"),
    read_only: z.boolean().describe("mounts the root file system read-only"),
    writable_folders: z
      .array(folder)
      .max(32)
      .describe("created if missing, and writable in spite of read_only"),
    folders: z
      .array(guestFolderSchema)
      .max(32)
      .refine(
        (all) => new Set(all.map(({ path }) => path)).size === all.length,
        "must not have a path twice",
      )
      .describe(
        "folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command " +
          "starts when they are mounted",
      ),
    fill_volumes: z
      .boolean()
      .describe(
        "an empty volume gets the files and the owner that the image has at the mount's path",
      ),
    ulimits: z
      .array(ulimitSchema)
      .max(ULIMIT_NAMES.length)
      .describe("resource limits of commands; -1: no limit"),
    pids_limit: z
      .number()
      .int()
      .min(1)
      .max(4_194_304)
      .describe("maximum number of processes and threads of all commands together"),
    container: containerLimitsSchema
      .extend({
        init: z.boolean().optional().describe("process 1 is an init that runs the command"),
      })
      .describe(
        "runs the main command as process 1 in a cgroup; the cgroup's limits determine the " +
          "sandbox's default size",
      ),
    groups: z.array(word).max(64).describe("supplementary groups of commands, by name or number"),
    sysctls: z.record(
      z
        .string()
        .max(256)
        .regex(/^[\w-]+(\.[\w-]+)+$/, "must be a name such as net.core.somaxconn"),
      z.string().max(256),
    ),
  })
  .partial();
export type GuestOptions = z.infer<typeof guestOptionsSchema>;
