/** Gives a guest that continues from a snapshot its own time, randomness and names. */
import type { Clock, Log, Random } from "../../../domain/index.ts";
import { hearDone, restoreMessage } from "../agent/legacy-agent.ts";
import { ENTROPY_BYTES, hasLink } from "../guest/guest-agent.ts";
import { CommandLog } from "../agent/command-log.ts";
import { GuestLink } from "../agent/agent-connection.ts";
import { renewalFor } from "../agent/identity.ts";
import type { Machine } from "../qemu/machine.ts";

/**
 * The agent normally answers in milliseconds. A guest without a running agent must not delay a
 * restore.
 */
const AGENT_TIMEOUT_MS = 2_000;
/** Only a warning waits for an agent with a link, which takes seconds among many new guests. */
const LINK_TIMEOUT_MS = 20_000;

/** Longest time between the close of a process's channels and its end. */
const ENDING_MS = 1_000;

/** The connection to a sandbox's agent, and the log that comes from it. */
export interface Linked {
  readonly link: GuestLink;
  readonly log: Promise<CommandLog>;
}

export interface Greeting {
  /**
   * Resolves true when the guest's agent has confirmed the new time and entropy, false if it does
   * not.
   */
  readonly fresh: Promise<boolean>;
  /** Absent when the agent is older than 1.2. */
  readonly linked?: Linked;
}

/**
 * Writes the message before the guest resumes, so that the agent is among the first programs to
 * run. The restore does not wait for the answer, because the guest's own programs run meanwhile
 * anyway.
 */
export function greet(
  machine: Machine,
  { sandboxId, agentVersion }: { readonly sandboxId: string; readonly agentVersion: string },
  deps: { readonly clock: Clock; readonly random: Random },
): Greeting {
  const { clock, random } = deps;
  const { agent } = machine.process;
  if (!hasLink(agentVersion)) {
    const fresh = hearDone(agent, clock, AGENT_TIMEOUT_MS);
    agent.write(restoreMessage(clock.now(), random.bytes(ENTROPY_BYTES)));
    return { fresh };
  }
  const log = CommandLog.open(machine.dir);
  log.catch(() => undefined);
  const onLog = async (position: number, bytes: Buffer) => (await log).append(position, bytes);
  const link = new GuestLink(agent, { clock, random, onLog }, 0, renewalFor(sandboxId, deps));
  void link.closed.then(async () => (await log).close()).catch(() => undefined);
  const fresh = new Promise<boolean>((resolve) => {
    const timer = clock.after(LINK_TIMEOUT_MS, () => resolve(false));
    void link.closed.then(() => {
      timer.cancel();
      resolve(false);
    });
    void link.renewed.then(() => {
      timer.cancel();
      resolve(true);
    });
  });
  return { fresh, linked: { link, log } };
}

export function warnUnlessFresh(
  sandboxId: string,
  machine: Machine,
  fresh: Promise<boolean>,
  { clock, log }: { readonly clock: Clock; readonly log: Log },
): void {
  void fresh.then(async (isFresh) => {
    if (isFresh) return;
    // The channel of a sandbox that is deleted closes shortly before its process has ended.
    await Promise.race([machine.process.ended, clock.sleep(ENDING_MS)]);
    if (!machine.process.alive()) return;
    const what = "a restored guest did not accept the new time and entropy";
    log.warn(what, { sandbox_id: sandboxId });
  });
}
