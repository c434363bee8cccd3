/** Publishes ports of a sandbox on this machine, and frees them while the sandbox is stopped. */
import { AppError, errorText, isAppError } from "../../domain/core.ts";
import type { SandboxInfo } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { type PortListener, listenForPort } from "./port-listener.ts";
import type { PortMapping } from "./port-range.ts";

const POLL_MS = 1_000;
/** A node that has just restarted may not know a sandbox's node yet. */
const MAX_MISSES = 3;

/** Yields whether the sandbox needs its ports, until it is gone or this process is interrupted. */
async function* followSandbox(io: CliIo, client: Client, sandbox: SandboxInfo) {
  const { interrupted: signal } = io;
  const call = { params: { id: sandbox.sandbox_id }, signal, silenceMs: 0 };
  for (let [misses, isStopped] = [0, false]; !signal.aborted && misses < MAX_MISSES;) {
    try {
      const now: SandboxInfo = await (isStopped
        ? client.call("GET /v1/sandboxes/{id}", call)
        : client.call("GET /v1/sandboxes/{id}/wait", call));
      // Another sandbox may have got the id.
      if (now.status === "DELETED" || now.created_at !== sandbox.created_at) return;
      [misses, isStopped] = [0, now.status === "STOPPED"];
      yield !isStopped;
    } catch (error) {
      if (isAppError(error, "unauthorized") || isAppError(error, "forbidden")) throw error;
      misses = isAppError(error, "sandbox_not_found") ? misses + 1 : 0;
    }
    await io.clock.sleep(POLL_MS, { signal }).catch(() => undefined);
  }
}

function describeMapping({ host = "127.0.0.1", candidates, port, protocol }: PortMapping): string {
  const address = host.includes(":") ? `[${host}]` : host;
  return `port ${port}${protocol ? "/udp" : ""} is at ${address}:${candidates.join()}\n`;
}

/**
 * Prints the addresses when all ports listen, and resolves when the sandbox is gone.
 * @throws AppError host_port_in_use
 */
export async function publishPorts(
  io: CliIo,
  client: Client,
  sandbox: SandboxInfo,
  wanted: readonly PortMapping[],
): Promise<void> {
  const listeners: PortListener[] = [];
  const close = () => listeners.splice(0).forEach((listener) => listener.close());
  const open = async (mappings: readonly PortMapping[]): Promise<PortMapping[]> => {
    const opened: PortMapping[] = [];
    for (const mapping of mappings) {
      const { port, protocol } = mapping;
      const to = { sandboxId: sandbox.sandbox_id, port, protocol, fromOutside: true };
      try {
        const listener = await listenForPort({ ...mapping, ipv6Only: true }, { io, client, to });
        listeners.push(listener);
        opened.push({ ...mapping, candidates: [listener.local] });
      } catch (error) {
        close();
        throw new AppError("host_port_in_use", `cannot publish port ${port}: ${errorText(error)}`);
      }
    }
    return opened;
  };

  const chosen = await open(wanted);
  io.out(chosen.map(describeMapping));
  try {
    for await (const needsPorts of followSandbox(io, client, sandbox)) {
      if (!needsPorts) close();
      else if (listeners.length === 0)
        await open(chosen).catch((error: unknown) => io.err(`warning: ${errorText(error)}\n`));
    }
  } finally {
    close();
  }
}
