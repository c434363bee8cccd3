/**
 * Guest access for an instance whose executable provides it: a socket that leads to this project's
 * agent in the guest.
 */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  explainFailure,
  type Clock,
  type GuestAccess,
  type Random,
} from "../../domain/index.ts";
import { AgentClient } from "../agent/agent-client.ts";
import { AgentConnection } from "../agent/agent-connection.ts";
import { connectUnix } from "../agent/unix-socket.ts";

/** Name of the socket in the instance's folder. */
const SOCKET = "agent.sock";

export class GuestSockets {
  readonly #deps: { readonly clock: Clock; readonly random: Random };
  readonly #connections = new Map<
    string,
    { connection: AgentConnection; guest: Promise<AgentClient> }
  >();

  constructor(deps: { readonly clock: Clock; readonly random: Random }) {
    this.#deps = deps;
  }

  /** @throws AppError driver_unsupported when there is no socket; sandbox_unavailable */
  async guest(sandboxId: string, instanceDir: string): Promise<GuestAccess> {
    const known = this.#connections.get(sandboxId);
    if (known?.connection.isOpen === true) return known.guest;
    const path = join(instanceDir, SOCKET);
    const isThere = await stat(path).then(
      (found) => found.isSocket(),
      () => false,
    );
    if (!isThere) {
      const what = `the runtime driver offers no access to sandbox ${sandboxId}`;
      throw new AppError("driver_unsupported", what);
    }
    const channel = await connectUnix(path).catch((cause: unknown) => {
      const what = `the agent of sandbox ${sandboxId} cannot be reached`;
      throw explainFailure("sandbox_unavailable", what, cause);
    });
    const connection = new AgentConnection(channel, { ...this.#deps, onLog: () => undefined });
    const guest = AgentClient.of(connection);
    this.#connections.set(sandboxId, { connection, guest });
    return guest;
  }

  close(): void {
    for (const { connection } of this.#connections.values()) connection.close();
    this.#connections.clear();
  }
}
