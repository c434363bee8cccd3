/** Runs parsers in a thread, and replaces it when one hangs, fills the heap or ends it. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import { Progress } from "./progress.ts";
import { describeProblem, type Batch, type Finding } from "./worker.ts";

export interface Outcome {
  readonly inputs: number;
  readonly accepted: number;
  readonly refused: number;
  readonly cpuMs: number;
  readonly findings: readonly Finding[];
}

const POLL_MS = 50;
/** Time for a parser that waits without using the processor. */
const WAIT_MS = 120_000;
/** The stack is about that of the daemon's main thread; threads have four times as much. */
const resourceLimits = { maxOldGenerationSizeMb: 512, stackSizeMb: 1.2 };

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

export class Supervisor {
  readonly #program: string;
  readonly #hangMs: number;
  readonly #progress = new Progress();
  readonly #scratch = mkdtempSync(join(tmpdir(), "tc-fuzz-"));
  #worker: Worker | undefined;

  /**
   * @param program a compiled file that calls `serve`
   * @param hangMs processor time for one input, so that a busy machine causes no finding
   */
  constructor(program: string, hangMs: number) {
    this.#program = program;
    this.#hangMs = hangMs;
  }

  /** Runs one batch. If it ends the thread, its remaining inputs are left out. */
  async run(batch: Batch): Promise<Outcome> {
    const progress = this.#progress;
    const began = cpuMs();
    const findings: Finding[] = [];
    progress.reset();
    const problem = await this.#watch(batch, findings);
    if (problem !== undefined) {
      findings.push({ target: batch.target, ...progress.current(), problem });
      await this.#stop();
    }
    const [accepted, refused] = [progress.get("accepted"), progress.get("refused")];
    return { inputs: progress.get("begun"), accepted, refused, cpuMs: cpuMs() - began, findings };
  }

  async close(): Promise<void> {
    await this.#stop();
    rmSync(this.#scratch, { recursive: true, force: true });
  }

  async #stop(): Promise<void> {
    await this.#worker?.terminate();
    this.#worker = undefined;
  }

  /** Resolves at the batch's end, with a problem if the thread cannot be used any more. */
  #watch(batch: Batch, findings: Finding[]): Promise<string | undefined> {
    const workerData = { memory: this.#progress.memory, scratch: this.#scratch };
    const worker = (this.#worker ??= new Worker(this.#program, { workerData, resourceLimits }));
    for (const event of ["message", "error", "exit"]) worker.removeAllListeners(event);
    return new Promise((resolve) => {
      const end = (problem?: string) => {
        clearInterval(timer);
        resolve(problem);
      };
      let last = { begun: 0, cpuMs: cpuMs(), polls: 0 };
      const timer = setInterval(() => {
        const begun = this.#progress.get("begun");
        if (begun !== last.begun) last = { begun, cpuMs: cpuMs(), polls: 0 };
        else if (begun > 0 && cpuMs() - last.cpuMs > this.#hangMs) end("it computes for too long");
        else if (++last.polls * POLL_MS > WAIT_MS) end("it never answers");
      }, POLL_MS);
      worker.on("message", (found: Finding | null) => (found ? void findings.push(found) : end()));
      worker.on("error", (error) => end(`it ends the thread: ${describeProblem(error)}`));
      worker.on("exit", () => end("it never answers"));
      worker.postMessage(batch);
    });
  }
}
