/**
 * Notices guests that have stopped responding while their VM still runs. Only guests from which
 * something is expected are asked, so that idle ones are not woken.
 */
import { isImageMissing } from "../../../domain/index.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { unavailable } from "../folders/sandbox-folders.ts";
import { DISK_FULL_NOTE } from "../hypervisor.ts";
import { MISSING_IMAGE_MS } from "./missing-image.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";

const PERIOD_MS = 5_000;
/** Counted in periods, not in time, so that a stall of the daemon itself does not count. */
const MAX_UNANSWERED_PERIODS = 6;

const NOTE = `its guest has not responded for over ${(MAX_UNANSWERED_PERIODS * PERIOD_MS) / 1_000} s`;

export interface WatchdogDeps {
  readonly queues: WorkQueues;
  /** Whether an operation may have suspended the guest on purpose. */
  readonly isBusy: (sandboxId: string) => boolean;
  /** Whether the guest is suspended until the host's disk has space. */
  readonly isDiskFull: (sandboxId: string) => boolean;
  /** Describes what the guest waits for while its image does not arrive. */
  readonly diskNote: (sandboxId: string) => string | undefined;
  /** Called when a guest has stopped responding, and when it responds again. */
  readonly onChange: (sandboxId: string, connection: AgentConnection, responds: boolean) => void;
}

interface Watched {
  readonly connection: AgentConnection;
  receivedBytes: number;
  silentPeriods: number;
  /** For how long requests have waited beside a part of the image that cannot be fetched. */
  missingImageMs: number;
  /** Rejects the callers that wait for the handshake. */
  readonly waiting: ((error: Error) => void)[];
}

export class AgentWatchdog {
  readonly #deps: WatchdogDeps;
  readonly #watched = new Map<string, Watched>();
  readonly #unresponsive = new Set<string>();
  readonly #queue: WorkQueue;

  constructor(deps: WatchdogDeps) {
    this.#deps = deps;
    this.#queue = deps.queues.start({
      name: "agent-checks",
      retry: { firstMs: PERIOD_MS, maxMs: PERIOD_MS },
      run: () => this.#checkAll(),
    });
  }

  /** Describes the problem. Undefined while the guest responds. */
  note(sandboxId: string): string | undefined {
    if (this.#deps.isDiskFull(sandboxId)) return DISK_FULL_NOTE;
    if (!this.#unresponsive.has(sandboxId)) return undefined;
    // The agent reads files of the image itself, and is silent while such a read waits.
    return this.#deps.diskNote(sandboxId) ?? NOTE;
  }

  ids = (): string[] => [...this.#watched.keys()];

  /** Replaces the sandbox's earlier connection. A note stays until this one gets a response. */
  watch(sandboxId: string, connection: AgentConnection): void {
    const { receivedBytes } = connection;
    const watched: Watched = {
      connection,
      receivedBytes,
      silentPeriods: 0,
      missingImageMs: 0,
      waiting: [],
    };
    this.#watched.set(sandboxId, watched);
    const onReady = () => {
      if (this.#watched.get(sandboxId) !== watched || !this.#unresponsive.delete(sandboxId)) return;
      this.#deps.onChange(sandboxId, connection, true);
    };
    connection.ready.then(onReady, () => undefined);
    this.#queue.addAfter(PERIOD_MS);
  }

  /** @throws AppError sandbox_unavailable when the connection is lost, or gets no response */
  async awaitHandshake(sandboxId: string, connection: AgentConnection): Promise<void> {
    if (connection.isReady) return;
    await new Promise((resolve, reject) => {
      this.#watched.get(sandboxId)?.waiting.push(reject);
      connection.ready.then(resolve, reject);
    });
  }

  /** Counts the guest's silence anew. */
  excuse(sandboxId: string): void {
    const watched = this.#watched.get(sandboxId);
    if (watched !== undefined) watched.silentPeriods = 0;
  }

  /** For a sandbox whose VM ends or is replaced. */
  forget(sandboxId: string): void {
    this.#watched.delete(sandboxId);
    this.#unresponsive.delete(sandboxId);
    if (this.#watched.size === 0) this.#queue.forget();
  }

  #checkAll(): void {
    for (const [sandboxId, watched] of this.#watched) this.#check(sandboxId, watched);
    if (this.#watched.size > 0) this.#queue.addAfter(PERIOD_MS);
  }

  #check(sandboxId: string, watched: Watched): void {
    const { connection } = watched;
    // On a full disk the guest runs for a moment at each retry, and its agent may respond then.
    const isSilent =
      watched.receivedBytes === connection.receivedBytes || this.#deps.isDiskFull(sandboxId);
    watched.receivedBytes = connection.receivedBytes;
    const isExpected = connection.isAwaited && !this.#deps.isBusy(sandboxId);
    watched.silentPeriods = isExpected && isSilent ? watched.silentPeriods + 1 : 0;
    // A command may be silent for hours, but the agent responds at once.
    if (watched.silentPeriods === 1) connection.ping();
    // The agent may respond while a command waits for the image, and an operation waits as well.
    const lacksImage = connection.isAwaited && isImageMissing(this.#deps.diskNote(sandboxId));
    watched.missingImageMs = lacksImage ? watched.missingImageMs + PERIOD_MS : 0;
    const hasWaitedEnough =
      watched.silentPeriods > MAX_UNANSWERED_PERIODS || watched.missingImageMs > MISSING_IMAGE_MS;
    if (!hasWaitedEnough || this.#unresponsive.has(sandboxId)) return;
    this.#unresponsive.add(sandboxId);
    for (const reject of watched.waiting.splice(0))
      reject(unavailable(sandboxId, this.note(sandboxId)));
    this.#deps.onChange(sandboxId, connection, false);
  }
}
