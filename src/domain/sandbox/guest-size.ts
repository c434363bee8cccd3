/** The processors and memory of one sandbox: as requests choose them, and as its guest has them. */
import { z } from "zod";
import { formatMebibytes } from "../base/bytes.ts";
import type { NodeFact } from "../node/node-fact.ts";
import { containerLimitsSchema } from "../guest/agent/guest-options.ts";
import type { GuestSize, GuestSpec } from "../guest/driver/runtime-driver.ts";
import type { SandboxRequest } from "../records/request-schema.ts";
import { parseCpuMillis, parseMemoryMib } from "../template/resource-text.ts";
import { assertNoProblems } from "../base/field-problems.ts";
import { BARE_MEMORY_DETAIL, MIN_GUEST_MEMORY_MIB } from "../base/request-rules.ts";

/** The largest size that a request may choose. */
export const MAX_GUEST_SIZE: GuestSize = { cpus: 64, memoryMib: 65_536 };

/** The least memory in which the guest kernels of all these nodes boot. */
export const findMinMemoryMib = (nodes: readonly Pick<NodeFact, "guest_support">[]): number =>
  Math.max(MIN_GUEST_MEMORY_MIB, ...nodes.map((node) => node.guest_support?.min_memory_mib ?? 0));

export const MIN_CPU_MILLIS = 100;

type Cpus = string | number;

const toCpuMillis = (cpus: Cpus): number => parseCpuMillis(String(cpus)) ?? 0;
const toMemoryMib = (memory: string): number => parseMemoryMib(memory) ?? 0;
const toCpuCount = (cpuMillis: number): number => Math.max(1, Math.ceil(cpuMillis / 1_000));

const cpusSchema = z
  .union([z.number(), z.string().max(32)])
  .refine(
    (cpus) => toCpuMillis(cpus) >= MIN_CPU_MILLIS && toCpuMillis(cpus) <= MAX_GUEST_SIZE.cpus * 1e3,
    `must be a number of processors from 0.1 to ${MAX_GUEST_SIZE.cpus}, such as 2 or "1500m"`,
  );

const memorySchema = z
  .string()
  .max(32)
  .refine(
    (text) =>
      toMemoryMib(text) >= MIN_GUEST_MEMORY_MIB && toMemoryMib(text) <= MAX_GUEST_SIZE.memoryMib,
    `must be a size from 128Mi to 64Gi, such as 512Mi or 2g; ${BARE_MEMORY_DETAIL}`,
  );

/** Fields of a start request. */
export const sizeFields = {
  cpus: cpusSchema
    .optional()
    .describe('processors, such as 2 or "1500m"; default: the template\'s processors'),
  memory: memorySchema.optional().describe("such as 512Mi or 2g; default: the template's memory"),
  max_cpus: cpusSchema.optional().describe("a resize must be able to reach this many processors"),
  max_memory: memorySchema.optional().describe("a resize must be able to reach this much memory"),
};

export const resizeSandboxSchema = z
  .strictObject({
    cpus: cpusSchema
      .optional()
      .describe('processors, such as 2 or "1500m"; the number can rise or fall'),
    memory: memorySchema.optional().describe("such as 512Mi or 2g; memory cannot shrink"),
    container: containerLimitsSchema.optional().describe("new limits of guest.container"),
  })
  .refine(
    ({ cpus, memory, container }) => (cpus ?? memory ?? container) !== undefined,
    "must have cpus or memory",
  );
export type ResizeSandboxRequest = z.infer<typeof resizeSandboxSchema>;

type SizeRequest = {
  readonly [Field in keyof typeof sizeFields]?: z.infer<(typeof sizeFields)[Field]>;
};

export const choosesSize = ({ cpus, memory, max_cpus, max_memory }: SizeRequest): boolean =>
  (cpus ?? memory ?? max_cpus ?? max_memory) !== undefined;

/** Memory that a request chooses, in bytes; 0 if it leaves that to the template. */
export const chosenMemoryBytes = ({ memory }: SizeRequest): number =>
  memory === undefined ? 0 : toMemoryMib(memory) * 1_048_576;

/** A part of a processor is a whole one with a smaller share of the host. */
export const toGuestSize = (guest: Pick<GuestSpec, "cpuMillis" | "memoryMib">): GuestSize => ({
  cpus: toCpuCount(guest.cpuMillis),
  memoryMib: guest.memoryMib,
});

export const fitsSize = (size: GuestSize, limit: GuestSize): boolean =>
  size.cpus <= limit.cpus && size.memoryMib <= limit.memoryMib;

export const formatGuestSize = ({ cpus, memoryMib }: GuestSize): string =>
  `${cpus} processor${cpus === 1 ? "" : "s"} and ${formatMebibytes(memoryMib)}`;

/** Sets processors and memory. What is not given stays as the request has it. */
export function withSize(request: SandboxRequest, { cpus, memory }: SizeRequest): SandboxRequest {
  if ((cpus ?? memory) === undefined) return request;
  const [first, ...others] = (request.containers ?? []).filter((container) => container !== null);
  const resources = {
    ...first?.resources,
    ...(cpus === undefined ? {} : { cpu: `${toCpuMillis(cpus)}m` }),
    ...(memory === undefined ? {} : { mem: `${toMemoryMib(memory)}Mi` }),
  };
  return { ...request, containers: [{ ...first, resources }, ...others] };
}

/**
 * Gives the size that a new sandbox must be able to reach.
 * @throws AppError invalid_request when the request's maximum is below the size at the start
 */
export function toMaxSize({ max_cpus, max_memory }: SizeRequest, size: GuestSize): GuestSize {
  const cpus = max_cpus === undefined ? size.cpus : toCpuCount(toCpuMillis(max_cpus));
  const memoryMib = max_memory === undefined ? size.memoryMib : toMemoryMib(max_memory);
  const detail = `must not be below the size at the start, ${formatGuestSize(size)}`;
  assertNoProblems([
    ...(cpus < size.cpus ? [{ pointer: "/max_cpus", detail }] : []),
    ...(memoryMib < size.memoryMib ? [{ pointer: "/max_memory", detail }] : []),
  ]);
  return { cpus, memoryMib };
}
