/**
 * Holds a guest's programs during a save (native/guest/agent/hold.c). They continue, in the guest
 * and in each of its copies, only when the kernel has new entropy.
 */
import { constants } from "node:os";
import { AppError, errorText, type Clock, type Log, type Random } from "../../../domain/index.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { describeErrno } from "../../agent/errors.ts";
import type { StreamEnd } from "../../agent/guest-stream.ts";
import { createReseed } from "../../agent/identity.ts";
import type { SaveHold } from "../hypervisor.ts";
import { agentCan, mayHoldPrograms } from "../../old-guests/index.ts";

/** After this much of its running time, a guest whose host has gone ends the hold by itself. */
const LIMIT_MS = 10_000;
/** For the confirmation and the suspension. The rest is the time in which a copy gets its entropy. */
const SUSPEND_MS = 8_000;

/**
 * With `required`, a save fails without the hold. With `optional` it goes on, because the state
 * preserves the sandbox's work. `none` is for a state whose programs never run.
 */
export type HoldPolicy = "required" | "optional" | "none";

interface HeldGuest {
  readonly connect: () => Promise<AgentConnection>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Nobody waits for this guest, but starts wait for each of its copies. */
  readonly isForTemplate?: boolean;
}

export class ProgramHold implements SaveHold {
  readonly #guest: HeldGuest;
  readonly #policy: HoldPolicy;
  /** Undefined if no hold is possible. */
  #connection: AgentConnection | undefined;
  #requestedAt = 0;
  #isConfirmed = false;

  constructor(guest: HeldGuest, policy: HoldPolicy) {
    this.#guest = guest;
    this.#policy = policy;
  }

  /** Connects to the agent. An agent that cannot hold programs is no failure. */
  async prepare(agentVersion: string): Promise<void> {
    if (this.#policy === "none" || !mayHoldPrograms(agentVersion)) return;
    try {
      const connection = await this.#guest.connect();
      if (agentCan(connection, "holdPrograms")) this.#connection = connection;
    } catch (error) {
      this.#fail(errorText(error));
    }
  }

  async begin(): Promise<void> {
    const connection = this.#connection;
    if (connection === undefined) return;
    if (!connection.isOpen) return this.#fail("the connection to its agent was lost");
    const { clock } = this.#guest;
    this.#requestedAt = clock.monotonic();
    const stream = connection.holdPrograms(LIMIT_MS, this.#guest.isForTemplate);
    const timer = clock.after(SUSPEND_MS, () => stream.drop());
    const end = await stream.over;
    timer.cancel();
    this.#isConfirmed = end?.error === 0;
    if (!this.#isConfirmed) this.#fail(describeRefusal(end));
  }

  /** The guest's time passes no faster than the host's, so its limit cannot have been reached. */
  check(): void {
    if (!this.#isConfirmed || this.#guest.clock.monotonic() - this.#requestedAt <= SUSPEND_MS)
      return;
    this.#fail(`it was not suspended within ${SUSPEND_MS / 1_000} s`);
  }

  end(): void {
    this.#isConfirmed = false;
    this.#connection?.releasePrograms(createReseed(this.#guest.random));
  }

  #fail(reason: string): void {
    if (this.#policy === "required") {
      const what = "the guest's programs could not be held, so copies would repeat random values";
      throw new AppError("snapshot_failed", `${what}: ${reason}`);
    }
    this.#guest.log.warn("a guest is saved while its programs run", { reason });
  }
}

function describeRefusal(end: StreamEnd | undefined): string {
  if (end === undefined) return "its agent does not respond";
  const isBusy = end.error === constants.errno.EBUSY;
  return isBusy ? "a real-time program does not leave its processor" : describeErrno(end.error);
}
