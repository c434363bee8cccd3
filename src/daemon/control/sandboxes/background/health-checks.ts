/** Runs the health checks of this node's sandboxes. Only a change of the status is stored. */
import {
  type EventService,
  type HealthLog,
  errorText,
  hasProcess,
  isMainRunning,
  timestampNow,
  untilAborted,
  withTimeLimit,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { GuestCommands } from "../guest-commands.ts";
import { Sandboxes } from "../sandboxes.ts";

const DEFAULTS = {
  interval_ms: 30_000,
  timeout_ms: 30_000,
  start_period_ms: 0,
  start_interval_ms: 5_000,
  retries: 3,
};
/** Bounds the work that one sandbox causes in the daemon. */
const MIN_INTERVAL_MS = 100;
const MAX_CHECKS_KEPT = 5;
const MAX_OUTPUT_LENGTH = 4_096;
const SIGKILL = 9;
const STOP_MS = 3_000;

export interface HealthCheckDeps extends NodeDeps<"queues" | "clock"> {
  readonly sandboxes: Pick<Sandboxes, "list" | "read" | "update">;
  readonly commands: Pick<GuestCommands, "start">;
  readonly hub: Pick<EventService, "subscribe">;
}

export class HealthChecks {
  readonly #deps: HealthCheckDeps;
  readonly #queue: WorkQueue;
  /** The results of the command's run that began at `startedAt`. */
  readonly #logs = new Map<string, HealthLog & { readonly startedAt: string | undefined }>();

  constructor(deps: HealthCheckDeps) {
    this.#deps = deps;
    this.#queue = deps.queues.create({
      name: "sandbox-health",
      concurrency: Infinity,
      watch: () => [
        deps.hub.subscribe(({ type, subject, node_id }) => {
          if (type === "sandbox" && node_id === undefined && !this.#queue.running(subject))
            this.#plan(subject);
        }),
      ],
      run: (id) => this.#check(id).finally(() => this.#plan(id)),
    });
  }

  start(): WorkQueue {
    this.#queue.start();
    for (const { sandbox_id } of this.#deps.sandboxes.list()) this.#plan(sandbox_id);
    return this.#queue;
  }

  read(id: string): HealthLog | undefined {
    const log = this.#logs.get(id);
    return log && { failures: log.failures, checks: log.checks };
  }

  /** Undefined unless the sandbox needs checks now. A check wakes no sandbox. */
  #find(id: string) {
    const { sandboxes, clock } = this.#deps;
    const [info] = sandboxes.list([id]);
    if (info === undefined) this.#logs.delete(id);
    if (
      info?.main?.health === undefined ||
      info.note !== undefined ||
      !isMainRunning(info) ||
      !hasProcess(info)
    )
      return undefined;
    const own = sandboxes.read(id).spec.main_command?.health_check;
    if (own === undefined) return undefined;
    const check = { ...DEFAULTS, ...own };
    const { started_at: startedAt, health } = info.main;
    const isStarting =
      health === "starting" && clock.now() - Date.parse(startedAt ?? "") < check.start_period_ms;
    return { ...check, startedAt, isStarting };
  }

  #plan(id: string): void {
    const check = this.#find(id);
    if (check === undefined) return this.#queue.forget(id);
    const { isStarting, start_interval_ms, interval_ms } = check;
    const ms = isStarting ? Math.min(start_interval_ms, interval_ms) : interval_ms;
    this.#queue.addAfter(Math.max(MIN_INTERVAL_MS, ms), id);
  }

  async #check(id: string): Promise<void> {
    const { sandboxes, clock } = this.#deps;
    const check = this.#find(id);
    if (check === undefined) return;
    const { startedAt, isStarting, retries } = check;
    const started_at = timestampNow(clock);
    const result = await this.#run(id, check).catch((error: unknown) => ({
      exit_code: -1,
      output: errorText(error),
    }));
    // When the sandbox stops, its check is killed shortly before the daemon learns of the stop.
    if ([-1, 128 + SIGKILL].includes(result.exit_code)) await clock.sleep(STOP_MS);
    // A pause or a stop has ended the check.
    if (this.#find(id)?.startedAt !== startedAt) return;
    const known = this.#logs.get(id);
    const before =
      known !== undefined && known.startedAt === startedAt ? known : { failures: 0, checks: [] };
    const failures = result.exit_code === 0 || isStarting ? 0 : before.failures + 1;
    const checks = [...before.checks, { started_at, ended_at: timestampNow(clock), ...result }];
    this.#logs.set(id, { startedAt, failures, checks: checks.slice(-MAX_CHECKS_KEPT) });
    if (result.exit_code !== 0 && failures < retries) return;
    const health = result.exit_code === 0 ? "healthy" : "unhealthy";
    await sandboxes.update(id, ({ info: { main } }) => ({
      fields: main?.started_at === startedAt ? { main: { ...main, health } } : {},
    }));
  }

  async #run(id: string, { command, timeout_ms }: { command: string[]; timeout_ms: number }) {
    const process = await this.#deps.commands.start(id, { command });
    const reader = process.output({ untilPause: true });
    const read = async (late: AbortSignal) => {
      late.addEventListener("abort", () => void process.kill().catch(() => undefined));
      for (let output = ""; ;) {
        const { done, value } = await untilAborted(reader.next(), late);
        if (done === true)
          return { exit_code: value.signal === 0 ? value.code : 128 + value.signal, output };
        output += Buffer.from(
          value.bytes.subarray(0, MAX_OUTPUT_LENGTH - output.length),
        ).toString();
      }
    };
    const toError = () => new Error(`Health check exceeded timeout (${timeout_ms / 1_000}s)`);
    const limit = { clock: this.#deps.clock, ms: timeout_ms, toError };
    return withTimeLimit(read, limit).finally(() => reader.leave());
  }
}
