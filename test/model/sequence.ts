/** Runs one sequence on a new cluster, from its first template until everything is deleted. */
import { appendFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster } from "./cluster.ts";
import { Finding } from "./finding.ts";
import { deleteEverything, readRemains, awaitNoRemains } from "./cleanup.ts";
import type { Counts } from "./limits.ts";
import type { Runner } from "./operation.ts";
import { createFirstTemplate } from "./operations/template-builds.ts";
import { listChanged, listInvolved } from "./outcomes.ts";
import { StepRunner } from "./step-runner.ts";
import { describeCall, mayOverlap, planCall, type Planned, type Step } from "./steps.ts";

export interface RecordedStep extends Step {
  readonly text: string;
  /** Keys of the objects that the step has changed, and of all that it has involved. */
  readonly changed: readonly string[];
  readonly involved: readonly string[];
}

export interface SequenceResult {
  readonly steps: readonly RecordedStep[];
  readonly reached: ReadonlySet<string>;
  readonly counts: Counts;
  readonly finding?: Finding;
}

function record(step: Step, calls: readonly Planned[]): RecordedStep {
  const parts = calls.map(describeCall);
  if (step.kill !== undefined) parts.push(`kill the daemon of ${step.kill}`);
  const cut = step.cutsPower === true ? ", and then a power cut" : "";
  return {
    ...step,
    calls: calls.map(({ call }) => call),
    text:
      parts.join(`\n     and ${step.delayMs} ms later: `) +
      (step.hasLoad ? ", with load" : "") +
      cut,
    changed: calls.flatMap(({ plan }) => listChanged(plan)),
    involved: calls.flatMap(({ plan }) => listInvolved(plan)),
  };
}

/**
 * @param nextStep returns undefined at the end of the sequence
 * @param dir gets the history and the daemons' logs
 */
export async function runSequence(
  nextStep: (runner: Runner, index: number) => Step | undefined,
  dir: string,
): Promise<SequenceResult> {
  mkdirSync(dir, { recursive: true });
  const log = (line: string) =>
    appendFileSync(join(dir, "history.log"), `${new Date().toISOString()} ${line}\n`);
  const cluster = await Cluster.create();
  const runner = new StepRunner(cluster, log);
  const result = {
    steps: [] as RecordedStep[],
    reached: cluster.client.reached,
    counts: cluster.limits.counts,
  };
  const close = async () => {
    for (const [node, { output }] of cluster.daemons) {
      writeFileSync(join(dir, `${node}.log`), output);
    }
    await cluster.remove();
  };
  // Guests outlive their daemons, so an interrupted run would leave them behind.
  const interrupt = () => void close().finally(() => process.exit(130));
  process.once("SIGINT", interrupt).once("SIGTERM", interrupt);
  try {
    await cluster.form();
    await cluster.addProjects();
    await runner.check();
    const atStart = await readRemains(cluster);
    await runner.perform(createFirstTemplate);
    for (let index = 0, step; (step = nextStep(runner, index)); index++) {
      const [first, second] = step.calls.flatMap((call) => planCall(runner.model, call) ?? []);
      if (first === undefined) continue;
      const calls = second && mayOverlap(first, second) ? [first, second] : [first];
      const recorded = record(step, calls);
      log(`${result.steps.push(recorded)}. ${recorded.text}`);
      await runner.run(calls, step);
    }
    log("delete everything");
    await deleteEverything(runner);
    await awaitNoRemains(cluster, atStart);
    return result;
  } catch (error) {
    const stack = error instanceof Error ? error.stack : undefined;
    const finding = error instanceof Finding ? error : new Finding("error", String(stack ?? error));
    log(finding.message);
    log(`room: ${JSON.stringify(cluster.limits.room)}`);
    writeFileSync(join(dir, "model.json"), JSON.stringify(runner.model, null, 2));
    return { ...result, finding };
  } finally {
    await close();
    process.off("SIGINT", interrupt).off("SIGTERM", interrupt);
  }
}
