/**
 * The connections to the agents of running sandboxes. Those of sandboxes that an earlier daemon has
 * started are made when they are needed.
 */
import type { Duplex } from "node:stream";
import {
  AppError,
  isAppError,
  type Clock,
  type GuestAccess,
  type GuestTraffic,
  type LogPart,
  type Random,
} from "../../../domain/index.ts";
import { supportsConnections } from "../guest/guest-agent.ts";
import { CommandLog, readCommandLog } from "../agent/command-log.ts";
import { AgentConnection } from "../agent/agent-connection.ts";
import { AgentClient } from "../agent/agent-client.ts";
import type { ConnectedAgent } from "./initialization.ts";
import { readVmRecord } from "./vm-folder.ts";

/** A guest on a busy host may need this long to respond to a new daemon. */
const RESPONSE_MS = 20_000;

export interface ConnectionDeps {
  readonly clock: Clock;
  readonly random: Random;
  /** Opens a new channel to the sandbox's agent. */
  readonly openChannel: (sandboxId: string) => Promise<Duplex>;
  /** Called with each new connection. */
  readonly onConnected?: (sandboxId: string, agent: ConnectedAgent) => void;
}

export class AgentConnections {
  readonly #folder: (sandboxId: string) => string;
  readonly #deps: ConnectionDeps;
  readonly #agents = new Map<string, Promise<ConnectedAgent>>();
  readonly #guests = new WeakMap<AgentConnection, Promise<AgentClient>>();

  constructor(folder: (sandboxId: string) => string, deps: ConnectionDeps) {
    this.#folder = folder;
    this.#deps = deps;
  }

  /** Uses a connection from now on. Absent for an agent before 1.2. */
  set(sandboxId: string, agent: ConnectedAgent | undefined): void {
    void this.close(sandboxId);
    if (agent === undefined) return;
    this.#agents.set(sandboxId, Promise.resolve(agent));
    this.#deps.onConnected?.(sandboxId, agent);
  }

  /** Ends the connection; the guest's processes continue. */
  async close(sandboxId: string): Promise<void> {
    const agent = this.#agents.get(sandboxId);
    this.#agents.delete(sandboxId);
    const { connection, log } = (await agent?.catch(() => undefined)) ?? {};
    connection?.close();
    // Waits until everything that has arrived is written.
    await (await log?.catch(() => undefined))?.close();
  }

  /** Opens no connection, and does not wait for one that is being opened. */
  async takeTraffic(sandboxId: string): Promise<GuestTraffic | undefined> {
    const agent = await Promise.race([this.#agents.get(sandboxId), undefined]).catch(
      () => undefined,
    );
    return agent?.connection.takeTraffic();
  }

  async closeAll(): Promise<void> {
    await Promise.all([...this.#agents.keys()].map((sandboxId) => this.close(sandboxId)));
  }

  /**
   * @throws AppError sandbox_not_found; sandbox_unavailable when its agent does not respond;
   *   driver_unsupported when its guest is from a release without this
   */
  async get(sandboxId: string): Promise<ConnectedAgent> {
    const known = await this.#agents.get(sandboxId)?.catch(() => undefined);
    if (known?.connection.isOpen === true) return known;
    if (known !== undefined) await this.close(sandboxId);
    const isWanted = (): boolean => this.#agents.get(sandboxId) === opening;
    const opening = this.#agents.get(sandboxId) ?? this.#open(sandboxId, isWanted);
    this.#agents.set(sandboxId, opening);
    opening.catch(() => {
      if (isWanted()) this.#agents.delete(sandboxId);
    });
    const agent = await opening;
    await this.#within(agent.connection.ready, sandboxId);
    return agent;
  }

  /** @throws AppError sandbox_unavailable when the agent has not responded in time */
  #within(ready: Promise<unknown>, sandboxId: string): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const onLate = () =>
        reject(new AppError("sandbox_unavailable", `the agent of ${sandboxId} does not respond`));
      const timer = this.#deps.clock.after(RESPONSE_MS, onLate);
      ready.finally(() => timer.cancel()).then(resolve, reject);
    });
  }

  async guest(sandboxId: string): Promise<GuestAccess> {
    const { connection } = await this.get(sandboxId);
    const known = this.#guests.get(connection);
    if (known !== undefined) return known;
    const guest = AgentClient.of(connection);
    this.#guests.set(connection, guest);
    return guest;
  }

  /** Also works for a sandbox that has ended. */
  async commandLog(
    sandboxId: string,
    { onPart, signal }: { onPart?: (part: LogPart) => void; signal?: AbortSignal } = {},
  ): Promise<LogPart> {
    const agent = await this.get(sandboxId).catch((error: unknown) => {
      if (isAppError(error, "driver_unsupported")) throw error;
      return undefined;
    });
    const log = await agent?.log;
    if (log === undefined) return readCommandLog(this.#folder(sandboxId));
    if (onPart !== undefined) {
      const stop = log.onPart(onPart);
      signal?.addEventListener("abort", stop, { once: true });
    }
    return log.read();
  }

  async #open(sandboxId: string, isWanted: () => boolean): Promise<ConnectedAgent> {
    const dir = this.#folder(sandboxId);
    const record = await readVmRecord(dir);
    if (record === undefined) {
      throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not running`);
    }
    const version = record.origin?.versions.agent_version ?? "";
    if (!supportsConnections(version)) {
      throw new AppError(
        "driver_unsupported",
        `sandbox ${sandboxId} has agent ${version || "of an unknown version"}, which cannot run ` +
          "commands or copy files; make its template again (`tpl redo`) for a newer one",
      );
    }
    // A rollback may have brought a new VM meanwhile. Another channel would cut off its connection.
    if (!isWanted()) {
      const what = `the VM of sandbox ${sandboxId} was replaced or stopped`;
      throw new AppError("sandbox_unavailable", what);
    }
    const channel = await this.#deps.openChannel(sandboxId);
    const log = await CommandLog.open(dir).catch((cause: unknown) => {
      channel.destroy();
      const what = `the folder of sandbox ${sandboxId} cannot be opened`;
      throw new AppError("sandbox_unavailable", what, { cause });
    });
    const onLog = (position: number, bytes: Buffer) => log.append(position, bytes);
    const { clock, random } = this.#deps;
    const connection = new AgentConnection(channel, { clock, random, onLog }, log.guestEnd);
    void connection.closed.then(() => log.close());
    const agent = { connection, log: Promise.resolve(log) };
    this.#deps.onConnected?.(sandboxId, agent);
    return agent;
  }
}
