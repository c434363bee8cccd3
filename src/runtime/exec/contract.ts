/**
 * Types and limits of the exchange between the daemon and an exec driver's executable.
 * docs/reference/exec-driver.md describes the contract, and `runtime check` tests an executable
 * against it.
 */
import { z } from "zod";
import { toSingleRuleSet, type GuestNetwork, type GuestSpec } from "../../domain/index.ts";

export const SCHEMA_VERSION = 1;

/** Features that an executable may omit. */
export const CAPABILITIES = [
  "live_snapshot",
  "rollback",
  "transfer",
  "remove_snapshot",
  "network_rules",
] as const;
export type Capability = (typeof CAPABILITIES)[number];

/** Exit codes: a response, an error response, and a request unknown to the executable. */
export const EXIT = { done: 0, failed: 1, unknown: 2 } as const;

/** Maximum size of a response. A call that exceeds it is ended. */
export const MAX_RESPONSE_BYTES = 1024 * 1024;
/** Maximum number of standard error lines read per call. Further lines are dropped. */
export const LOG_LINES = 10_000;
/** Time between SIGTERM and SIGKILL. */
export const TERMINATE_GRACE_MS = 5_000;
/**
 * After the executable has ended, processes it left behind may keep its output open for this long.
 */
export const CLOSE_GRACE_MS = 2_000;

export const FILE_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;
const word = z.string().regex(/^[a-z0-9][a-z0-9._-]{0,63}$/);
const version = z.string().max(200);
const numbers = z.record(z.string().max(64), z.number());
const pid = z.int().positive();

const portsSchema = z.record(
  z.string().regex(/^\d{1,5}$/),
  z.object({ host: z.string().min(1).max(255), port: z.int().min(1).max(65_535) }),
);
const instanceSchema = z.object({
  generation: z.int().positive(),
  pid: pid.exactOptional(),
  ports: portsSchema,
});
export type InstanceResponse = z.output<typeof instanceSchema>;

const responseSchema = <T extends z.ZodRawShape>(shape: T) =>
  z.object({ schema_version: z.literal(SCHEMA_VERSION), ...shape });
const running = responseSchema({ instance: instanceSchema });
const filesResponse = responseSchema({
  files: z.array(z.string().regex(FILE_NAME)).min(1).max(64),
  description: numbers.default({}),
  timings: numbers.default({}),
});

/**
 * For each verb: the time limit, the capabilities of which it needs one, and the response's schema.
 */
export const VERBS = {
  capabilities: {
    limitMs: 5_000,
    response: responseSchema({
      name: word,
      version: z.string().min(1).max(64),
      capabilities: z.array(z.string().max(64)).max(64),
    }),
  },
  probe: {
    limitMs: 60_000,
    response: responseSchema({
      available: z.boolean(),
      detail: z.string().max(500),
      accelerator: z.enum(["kvm", "tcg"]).exactOptional(),
    }),
  },
  versions: {
    limitMs: 10_000,
    response: responseSchema({
      guest_image_version: version,
      agent_version: version,
      kernel_version: version,
      extra: z.record(z.string().max(64), version).default({}),
    }),
  },
  boot: { limitMs: 120_000, response: running },
  restore: { limitMs: 60_000, response: running },
  rollback: { limitMs: 120_000, needs: ["rollback"], response: running },
  recover: {
    limitMs: 60_000,
    needs: ["live_snapshot", "rollback"],
    response: responseSchema({ instance: instanceSchema.nullable() }),
  },
  snapshot: { limitMs: 300_000, response: filesResponse },
  stop: { limitMs: 60_000, response: responseSchema({ ended: z.array(pid).default([]) }) },
  list: {
    limitMs: 20_000,
    response: responseSchema({ instances: z.array(instanceSchema.extend({ id: z.string() })) }),
  },
  usage: {
    limitMs: 20_000,
    response: responseSchema({ processes: z.int().min(0), memory_bytes: z.int().min(0) }),
  },
  export: { limitMs: 300_000, needs: ["transfer"], response: filesResponse },
  import: { limitMs: 300_000, needs: ["transfer"], response: filesResponse },
  network: { limitMs: 20_000, needs: ["network_rules"], response: responseSchema({}) },
  remove: { limitMs: 60_000, needs: ["remove_snapshot"], response: responseSchema({}) },
} as const satisfies Record<
  string,
  { limitMs: number; needs?: readonly Capability[]; response: z.ZodType }
>;
export type Verb = keyof typeof VERBS;
export type VerbResponse<V extends Verb> = z.output<(typeof VERBS)[V]["response"]>;

/** A running guest: its id, and a folder for all of its files. */
export interface Instance {
  readonly id: string;
  readonly dir: string;
}

/** An executable's error response. failure.ts lists the codes with a meaning of their own. */
export const errorResponseSchema = responseSchema({
  error: z.object({
    code: z.string().max(64),
    message: z.string().min(1).max(4_096),
  }),
});

/**
 * Converts the guest for a request. The readiness probe is left out, because the daemon runs it.
 */
export const toGuestRequest = (guest: GuestSpec) => ({
  command: guest.command,
  args: guest.args,
  env: guest.env,
  working_dir: guest.workingDir,
  cpu_millis: guest.cpuMillis,
  memory_mib: guest.memoryMib,
  exposed_ports: guest.exposedPorts,
  isolated: guest.isolated === true,
  ...(guest.network === undefined ? {} : { network: toNetworkRequest(guest.network) }),
});

function toNetworkRequest(network: GuestNetwork) {
  const { allowOut, denyOut } = toSingleRuleSet(network);
  return { allow_out: allowOut, deny_out: denyOut };
}
