/** Initializes a guest after a restore: gives it its own time, randomness and names. */
import {
  withTimeLimit,
  type Clock,
  type GuestSpec,
  type Log,
  type Random,
} from "../../../domain/index.ts";
import { CommandLog } from "../../agent/command-log.ts";
import { AgentConnection, type GuestIdentity } from "../../agent/agent-connection.ts";
import { REQUEST, encode } from "../../agent/frames.ts";
import { createIdentity, createReseed } from "../../agent/identity.ts";
import type { OwnVm } from "../hypervisor.ts";
import { initializeWithoutConnection, supportsConnections } from "../../old-guests/index.ts";

/**
 * An agent may take seconds among many new guests. The restore does not wait for it, and
 * this limit only causes a warning.
 */
const CONFIRM_TIMEOUT_MS = 20_000;

/** Longest time between the close of a process's channels and its exit. */
const EXIT_MS = 1_000;

/** The connection to a sandbox's agent, and the log that comes from it. */
export interface ConnectedAgent {
  readonly connection: AgentConnection;
  readonly log: Promise<CommandLog>;
}

export interface Initialization {
  /**
   * Resolves true when the guest's agent has confirmed the new time and entropy, false if it does
   * not.
   */
  readonly confirmed: Promise<boolean>;
  /** Absent unless the agent `supportsConnections`. */
  readonly agent?: ConnectedAgent;
}

/** The sandbox to which a guest belongs from now on. */
export interface GuestOwner {
  readonly sandboxId: string;
  readonly guest: Pick<GuestSpec, "options">;
}

/** What a restored guest keeps. */
export interface Continuation {
  /** The guest's earlier connection, if that is to continue. */
  readonly parked?: AgentConnection | undefined;
  /** Leaves its host name, and files such as /etc/hosts, as they are. */
  readonly keepsNames?: boolean;
  /** Its peers in private networks still know its connections. */
  readonly keepsPeers?: boolean | undefined;
}

/**
 * Writes the message before the guest resumes, whose programs are held until it has the entropy.
 * The restore does not wait for the response.
 */
export function initializeGuest(
  vm: OwnVm,
  { sandboxId, guest, agentVersion }: GuestOwner & { readonly agentVersion: string },
  deps: { readonly clock: Clock; readonly random: Random },
  { parked, keepsNames = false, keepsPeers = false }: Continuation = {},
): Initialization {
  vm.assignTo(sandboxId);
  if (!supportsConnections(agentVersion))
    return { confirmed: initializeWithoutConnection(vm.process.agent, deps) };
  const own: GuestIdentity = {
    ...createIdentity(sandboxId, vm.subnet, deps, guest.options),
    keptConnections: keepsPeers ? "private" : "none",
  };
  const identity = keepsNames ? { ...own, hostName: "", files: {} } : own;
  return toInitialization(connectGuest(vm, deps, { identity, parked }), guest, deps.clock);
}

/** Like `initializeGuest`, for a suspended guest of the warm pool that has its connection. */
export function handOver(
  vm: OwnVm,
  agent: ConnectedAgent,
  { sandboxId, guest }: GuestOwner,
  deps: { readonly clock: Clock; readonly random: Random },
): Initialization {
  agent.connection.handOver(createIdentity(sandboxId, vm.subnet, deps, guest.options));
  return toInitialization(agent, guest, deps.clock);
}

/** @param options without them, the guest keeps the time and the names of its snapshot */
export function connectGuest(
  vm: OwnVm,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  options?: { readonly identity: GuestIdentity; readonly parked: AgentConnection | undefined },
): ConnectedAgent {
  const { identity = createReseed(random), parked } = options ?? {};
  const { agent: channel } = vm.process;
  const log = CommandLog.open(vm.dir);
  log.catch(() => undefined);
  const onLog: CommandLog["append"] = async (...part) => (await log).append(...part);
  parked?.resume(channel, onLog, identity);
  const connection = parked ?? new AgentConnection(channel, { clock, random, onLog }, 0, identity);
  void connection.closed.then(async () => (await log).close()).catch(() => undefined);
  return { connection, log };
}

function configureLog({ connection, log }: ConnectedAgent, { options }: GuestOwner["guest"]): void {
  const { log_bytes, log_blocking } = options ?? {};
  if (log_bytes !== undefined) log.then((opened) => opened.limit(log_bytes)).catch(() => undefined);
  if (log_blocking === undefined) return;
  // Position 0 confirms nothing.
  const payload = encode(0n, Number(log_blocking));
  connection.ready.then(() => connection.send(REQUEST.logTaken, 0, payload)).catch(() => undefined);
}

function toInitialization(
  agent: ConnectedAgent,
  guest: GuestOwner["guest"],
  clock: Clock,
): Initialization {
  configureLog(agent, guest);
  const { closed, renewed } = agent.connection;
  const isRenewed = Promise.race([closed.then(() => false), renewed.then(() => true)]);
  const confirmed = withTimeLimit(isRenewed, { clock, ms: CONFIRM_TIMEOUT_MS }).then(Boolean);
  return { confirmed, agent };
}

export function warnUnlessInitialized(
  sandboxId: string,
  vm: OwnVm,
  confirmed: Promise<boolean>,
  { clock, log }: { readonly clock: Clock; readonly log: Log },
): void {
  void confirmed.then(async (isConfirmed) => {
    if (isConfirmed) return;
    // The channel of a sandbox that is deleted closes shortly before its process has ended.
    await withTimeLimit(vm.process.exited, { clock, ms: EXIT_MS });
    if (!vm.process.alive()) return;
    const what = "a restored guest did not accept the new time and entropy";
    log.warn(what, { sandbox_id: sandboxId });
  });
}
