/**
 * The connections to the agents of running sandboxes. Those of sandboxes that another daemon has
 * started are made when they are needed.
 */
import type { Duplex } from "node:stream";
import {
  AppError,
  explainFailure,
  isAppError,
  withTimeLimit,
  type GuestTraffic,
  type Log,
  type LogPart,
  type LogRequest,
  type LogTail,
  type Random,
  type Clock,
  UNRESPONSIVE,
} from "../../../domain/index.ts";
import { AgentClient } from "../../agent/agent-client.ts";
import { AgentConnection } from "../../agent/agent-connection.ts";
import { CommandLog, flushCommandLog } from "../../agent/command-log.ts";
import { createReseed } from "../../agent/identity.ts";
import { readCommandLog, readLogPage } from "../../agent/log-files.ts";
import { flushLog } from "../../agent/log-flush.ts";
import { readNote } from "../../agent/process-note.ts";
import { unavailable } from "../folders/sandbox-folders.ts";
import { requireVmRecord } from "../folders/vm-folder.ts";
import { AgentWatchdog, type WatchdogDeps } from "./agent-watchdog.ts";
import type { ConnectedAgent } from "./initialization.ts";
import { assertSupportsConnections } from "../../old-guests/index.ts";

/** A guest on a busy host may need this long to respond to a new daemon. */
const RESPONSE_MS = 20_000;

export interface ConnectionDeps extends Omit<WatchdogDeps, "onChange"> {
  readonly clock: Clock;
  readonly random: Random;
  /** Opens a new channel to the sandbox's agent. */
  readonly openChannel: (sandboxId: string) => Promise<Duplex>;
  readonly log: Log;
  /** Called with each new connection. */
  readonly onConnected?: (sandboxId: string, agent: ConnectedAgent) => void;
}

export class AgentConnections {
  readonly #folder: (sandboxId: string) => string;
  readonly #deps: ConnectionDeps;
  readonly #agents = new Map<string, Promise<ConnectedAgent>>();
  readonly #guests = new WeakMap<AgentConnection, Promise<AgentClient>>();
  /** Connections of sleeping sandboxes, and of paused ones whose commands have readers. */
  readonly #parked = new Map<string, AgentConnection>();
  /** Readers of the sandboxes' logs. Unlike a log's own listeners, they outlast a connection. */
  readonly #followers = new Map<string, Set<(part: LogPart) => void>>();
  readonly #logGrowth = new Map<string, number>();
  readonly #watchdog: AgentWatchdog;
  /** Why the guests that are being stopped take no requests. */
  readonly #refusals = new Map<string, AppError>();

  constructor(folder: (sandboxId: string) => string, deps: ConnectionDeps) {
    this.#folder = folder;
    this.#deps = deps;
    this.#watchdog = new AgentWatchdog({ ...deps, onChange: this.#onResponsiveness });
  }

  readonly #onResponsiveness = (id: string, connection: AgentConnection, responds: boolean) => {
    const fields = { sandbox_id: id };
    if (responds) return this.#deps.log.info("a sandbox's guest responds again", fields);
    this.#deps.log.warn("a sandbox's guest does not respond", fields);
    // Without a handshake no request is under way, and the guest may still need its identity.
    if (!connection.isReady) return;
    const { code, message } = unavailable(id, this.note(id));
    connection.close(new AppError(code, message, { meta: { reason: UNRESPONSIVE } }));
    // The new connection's handshake is answered when the guest recovers.
    this.get(id).catch(() => undefined);
  };

  /** Why the sandbox's guest cannot be used. Undefined while it responds. */
  note = (sandboxId: string): string | undefined => this.#watchdog.note(sandboxId);

  excuseSilence = (sandboxId: string): void => this.#watchdog.excuse(sandboxId);

  /** Returns the connection if its agent has responded. Waits for none that is being opened. */
  async findReady(sandboxId: string): Promise<AgentConnection | undefined> {
    const { connection } = (await this.#find(sandboxId)) ?? {};
    return connection?.isOpen === true && connection.isReady ? connection : undefined;
  }

  #find(sandboxId: string): Promise<ConnectedAgent | undefined> {
    const none = Promise.resolve(undefined);
    return Promise.race([this.#agents.get(sandboxId) ?? none, none]).catch(() => undefined);
  }

  /** Prepares the connection for a pause. The returned function undoes that if the pause fails. */
  async hold(sandboxId: string): Promise<() => void> {
    const { connection } = (await this.#agents.get(sandboxId)?.catch(() => undefined)) ?? {};
    await connection?.hold();
    return () => connection?.release();
  }

  /**
   * Ends the VM of a paused sandbox by `endVm`, and makes its log durable. A connection that is held
   * stays for `unpark`.
   */
  async park(sandboxId: string, endVm: () => Promise<void>): Promise<void> {
    const agent = await this.#agents.get(sandboxId)?.catch(() => undefined);
    agent?.connection.announceLoss("was paused or moved");
    if (agent?.connection.isHeld !== true) {
      await this.close(sandboxId);
      await endVm();
    } else {
      this.#agents.delete(sandboxId);
      this.#watchdog.forget(sandboxId);
      this.#parked.set(sandboxId, agent.connection);
      await endVm();
      await agent.connection.park();
    }
    await (await agent?.log.catch(() => undefined))?.close();
    await flushCommandLog(this.#folder(sandboxId));
  }

  /** Hands over the connection of a paused sandbox. The caller resumes or closes it. */
  unpark(sandboxId: string): AgentConnection | undefined {
    const connection = this.#parked.get(sandboxId);
    this.#parked.delete(sandboxId);
    return connection?.isOpen === true ? connection : undefined;
  }

  #onConnected(sandboxId: string, agent: ConnectedAgent): void {
    this.#watchdog.watch(sandboxId, agent.connection);
    const onPart = (part: LogPart) =>
      this.#followers.get(sandboxId)?.forEach((follower) => follower(part));
    agent.log
      .then((log) => {
        log.onPart(onPart);
        log.onGrowth = (bytes) => this.#logGrowth.set(sandboxId, this.logGrowth(sandboxId) + bytes);
      })
      .catch(() => undefined);
    this.#resumeTimeouts(agent.connection).catch(() => undefined);
    this.#deps.onConnected?.(sandboxId, agent);
  }

  /** The client enforces the timeouts that the agent does not know, also without a request. */
  async #resumeTimeouts(connection: AgentConnection): Promise<void> {
    const notes = (await connection.ready).map(({ note }) => readNote(note));
    if (notes.some(({ deadline }) => deadline !== undefined)) await this.#getClient(connection);
  }

  /** Uses a connection from now on. Absent unless `supportsConnections`. */
  set(sandboxId: string, agent: ConnectedAgent | undefined): void {
    void this.close(sandboxId);
    if (agent === undefined) return;
    this.#agents.set(sandboxId, Promise.resolve(agent));
    this.#onConnected(sandboxId, agent);
  }

  /** Ends the connection; the guest's processes continue. */
  close(sandboxId: string): Promise<void> {
    this.unpark(sandboxId)?.close();
    this.#watchdog.forget(sandboxId);
    return this.#disconnect(sandboxId);
  }

  async #disconnect(sandboxId: string): Promise<void> {
    const agent = this.#agents.get(sandboxId);
    this.#agents.delete(sandboxId);
    const { connection, log } = (await agent?.catch(() => undefined)) ?? {};
    connection?.close();
    // Waits until everything that has arrived is written.
    await (await log?.catch(() => undefined))?.close();
  }

  /** Opens no connection, and does not wait for one that is being opened. */
  async takeTraffic(sandboxId: string): Promise<GuestTraffic | undefined> {
    return (await this.#find(sandboxId))?.connection.takeTraffic();
  }

  async closeAll(): Promise<void> {
    const ids = [...this.#agents.keys(), ...this.#parked.keys(), ...this.#watchdog.ids()];
    await Promise.all([...new Set(ids)].map((sandboxId) => this.close(sandboxId)));
  }

  /**
   * @throws AppError sandbox_not_found; sandbox_unavailable when its agent does not respond;
   *   driver_unsupported when the guest's agent is too old for connections
   */
  async get(sandboxId: string): Promise<ConnectedAgent> {
    const known = await this.#agents.get(sandboxId)?.catch(() => undefined);
    if (known?.connection.isOpen === true) return known;
    if (known !== undefined) await this.#disconnect(sandboxId);
    const isWanted = (): boolean => this.#agents.get(sandboxId) === opening;
    const opening = this.#agents.get(sandboxId) ?? this.#open(sandboxId, isWanted);
    this.#agents.set(sandboxId, opening);
    opening.catch(() => {
      if (isWanted()) this.#agents.delete(sandboxId);
    });
    const agent = await opening;
    await withTimeLimit(agent.connection.ready, {
      clock: this.#deps.clock,
      ms: RESPONSE_MS,
      toError: () => unavailable(sandboxId, this.note(sandboxId) ?? "its agent does not respond"),
    });
    return agent;
  }

  /** Like `get`, but waits for no guest that is known not to respond. */
  async getResponsive(sandboxId: string): Promise<ConnectedAgent> {
    const getting = this.get(sandboxId);
    if (this.note(sandboxId) !== undefined) {
      // The attempt goes on, because only a connection can find out that the guest has recovered.
      getting.catch(() => undefined);
      throw unavailable(sandboxId, this.note(sandboxId));
    }
    const agent = await getting;
    await this.#watchdog.awaitHandshake(sandboxId, agent.connection);
    return agent;
  }

  /**
   * Fails new requests to the guest with the reason.
   * @returns the function that allows requests again
   */
  refuse(sandboxId: string, reason: AppError): () => void {
    this.#refusals.set(sandboxId, reason);
    return () => void this.#refusals.delete(sandboxId);
  }

  /**
   * Fails the running commands with the reason given to `refuse`, and kills the guest's programs.
   * The guest then flushes its disks and powers off.
   * @returns false if the guest has no main process
   * @throws AppError as `get`
   */
  async killMain(sandboxId: string): Promise<boolean> {
    // Clients would otherwise see only that their commands were killed.
    (await this.#find(sandboxId))?.connection.close(this.#refusals.get(sandboxId));
    const { connection } = await this.get(sandboxId);
    return (await AgentClient.of(connection)).killMain();
  }

  async guest(sandboxId: string): Promise<AgentClient> {
    const refusal = this.#refusals.get(sandboxId);
    if (refusal !== undefined) throw refusal;
    return this.#getClient((await this.getResponsive(sandboxId)).connection);
  }

  #getClient(connection: AgentConnection): Promise<AgentClient> {
    const known = this.#guests.get(connection);
    if (known !== undefined) return known;
    const guest = AgentClient.of(connection);
    this.#guests.set(connection, guest);
    return guest;
  }

  /** Also works for a sandbox that has ended. */
  async commandLog(sandboxId: string, { onPart, signal, page }: LogRequest = {}): Promise<LogTail> {
    if (page !== undefined) return readLogPage(this.#folder(sandboxId), page);
    const isSuspended = this.#parked.has(sandboxId) || this.#deps.isDiskFull(sandboxId);
    const getting = isSuspended ? undefined : this.get(sandboxId);
    const agent = await getting?.catch((error: unknown) => {
      if (isAppError(error, "driver_unsupported")) throw error;
      return undefined;
    });
    const log = await agent?.log;
    if (onPart !== undefined && signal?.aborted !== true) this.#follow(sandboxId, onPart, signal);
    if (agent !== undefined && log !== undefined) {
      // A follower gets the pending output anyway.
      if (onPart === undefined && this.note(sandboxId) === undefined)
        await flushLog(agent.connection, log);
      const part = await log.read();
      // The end of the connection closes the log's folder, also during a read.
      if (agent.connection.isOpen) return part;
    }
    return readCommandLog(this.#folder(sandboxId));
  }

  #follow(sandboxId: string, onPart: (part: LogPart) => void, signal?: AbortSignal): void {
    const followers = this.#followers.get(sandboxId) ?? new Set();
    this.#followers.set(sandboxId, followers.add(onPart));
    signal?.addEventListener("abort", () => followers.delete(onPart), { once: true });
  }

  /** Call this for a deleted sandbox, because a new sandbox may get its id. */
  forgetLog(sandboxId: string): void {
    this.#followers.delete(sandboxId);
    this.#logGrowth.delete(sandboxId);
  }

  /** By how many bytes a log has grown since the daemon's start. */
  logGrowth = (sandboxId: string): number => this.#logGrowth.get(sandboxId) ?? 0;

  async #open(sandboxId: string, isWanted: () => boolean): Promise<ConnectedAgent> {
    const dir = this.#folder(sandboxId);
    const record = await requireVmRecord(sandboxId, dir);
    assertSupportsConnections(sandboxId, record.origin.versions.agent_version);
    // A rollback may have brought a new VM meanwhile. Another channel would cut off its connection.
    if (!isWanted()) {
      const what = `the VM of sandbox ${sandboxId} was replaced or stopped`;
      throw new AppError("sandbox_unavailable", what);
    }
    const channel = await this.#deps.openChannel(sandboxId).catch((cause: unknown) => {
      if (isAppError(cause)) throw cause;
      // Its VM has just ended, for example at the end of a pause.
      const what = `the VM of sandbox ${sandboxId} cannot be reached`;
      throw explainFailure("sandbox_unavailable", what, cause);
    });
    const log = await CommandLog.open(dir).catch((cause: unknown) => {
      channel.destroy();
      const what = `the folder of sandbox ${sandboxId} cannot be opened`;
      throw explainFailure("sandbox_unavailable", what, cause);
    });
    const onLog = log.append.bind(log);
    const { clock, random } = this.#deps;
    // The entropy releases programs that an interrupted save has left held.
    const reseed = createReseed(random);
    const connection = new AgentConnection(channel, { clock, random, onLog }, log.guestEnd, reseed);
    void connection.closed.then(() => log.close());
    const agent = { connection, log: Promise.resolve(log) };
    if (isWanted()) this.#onConnected(sandboxId, agent);
    return agent;
  }
}
