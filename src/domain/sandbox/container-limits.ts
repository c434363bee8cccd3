/** Derives the size of a sandbox from the limits of its container. */
import { AppError } from "../base/errors.ts";
import { MIN_GUEST_MEMORY_MIB } from "../base/request-rules.ts";
import type { ContainerLimits } from "../guest/agent/guest-options.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { SandboxRequest } from "../records/request-schema.ts";
import {
  MAX_GUEST_SIZE,
  MIN_CPU_MILLIS,
  type ResizeSandboxRequest,
  findMinMemoryMib,
  withSize,
} from "./guest-size.ts";
import type { RunSandboxRequest } from "./sandbox-requests.ts";

const MIB = 2 ** 20;
/** What the kernel and the agent take of a small guest. */
const KERNEL_MIB = 96;
/** From here on the kernel's share is small, and more memory could need another base snapshot. */
const LARGE_MIB = 2_048;

function toSize(
  { cpu_millis, memory_bytes }: ContainerLimits,
  { minMib = MIN_GUEST_MEMORY_MIB, maxMib = MAX_GUEST_SIZE.memoryMib },
) {
  const limitMib = Math.ceil((memory_bytes ?? 0) / MIB);
  const wantedMib = Math.max(minMib, limitMib, Math.min(limitMib + KERNEL_MIB, LARGE_MIB));
  return {
    cpus: cpu_millis === undefined ? undefined : `${Math.max(MIN_CPU_MILLIS, cpu_millis)}m`,
    memory: memory_bytes === undefined ? undefined : `${Math.min(wantedMib, maxMib)}Mi`,
  };
}

/** Fills in the size that a request leaves open. As in docker, a limit may exceed every node. */
export function withContainerSize(
  request: RunSandboxRequest,
  listNodes: () => readonly Pick<NodeFact, "memory_bytes" | "guest_support">[],
): RunSandboxRequest {
  const limits = request.guest?.container;
  if (limits === undefined) return request;
  const nodes = listNodes();
  const largest = Math.max(0, ...nodes.map(({ memory_bytes }) => memory_bytes));
  const maxMib = Math.min(MAX_GUEST_SIZE.memoryMib, Math.floor(largest / MIB) || Infinity);
  const { cpus, memory } = toSize(limits, { minMib: findMinMemoryMib(nodes), maxMib });
  return { ...request, cpus: request.cpus ?? cpus, memory: request.memory ?? memory };
}

/**
 * Applies a resize. A lower limit of the container leaves the guest's memory, which cannot shrink.
 * @throws AppError invalid_request
 */
export function withResize(
  spec: SandboxRequest,
  { container: limits, cpus, memory }: ResizeSandboxRequest,
  currentMib: number,
): SandboxRequest {
  if (limits === undefined) return withSize(spec, { cpus, memory });
  if (spec.guest?.container === undefined)
    throw new AppError("invalid_request", "the sandbox was started without guest.container");
  const size = toSize(limits, { minMib: currentMib });
  const guest = { ...spec.guest, container: { ...spec.guest.container, ...limits } };
  return withSize({ ...spec, guest }, { cpus: cpus ?? size.cpus, memory: memory ?? size.memory });
}
