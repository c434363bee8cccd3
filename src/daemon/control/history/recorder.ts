/** Records what this node, its projects and its sandboxes use, and reads that back. */
import {
  HISTORY_SPANS,
  bridgeGaps,
  combinePoints,
  combineUse,
  errorText,
  mean,
  stepStart,
  toUse,
  type HistoryPoint,
  type HistoryRange,
  type ResourceUse,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { HistoryLog, Readings } from "./history-log.ts";
import type { SandboxSampler } from "./sandbox-sampler.ts";

export const NODE_SUBJECT = "node";
const PROJECT = "project ";
export const projectSubject = (project: string): string => PROJECT + project;
/** Contains the time of its creation, because a chosen id can be used again. */
export const sandboxSubject = ({ sandbox_id, created_at }: SandboxInfo): string =>
  `sandbox ${sandbox_id} ${Date.parse(created_at).toString(36)}`;

/** Readers get a new reading of the host, unless the last one is younger than this. */
const FRESH_MS = 1_000;
const { hour: HOUR, day: DAY } = HISTORY_SPANS;
const NO_USE = toUse((field) => (field === "disk_total_bytes" ? null : 0));

export type HostUse = Omit<ResourceUse, "sandboxes">;

export interface RecorderDeps extends NodeDeps<"clock" | "log"> {
  readonly history: HistoryLog;
  readonly sampler: SandboxSampler;
  readonly listSandboxes: () => readonly SandboxInfo[];
  /** Processors are averaged since the previous call. */
  readonly measureHost: () => Promise<HostUse>;
}

interface Sample {
  /** Monotonic. */
  readonly takenAt: number;
  /** Start of its step of the range `hour`. */
  readonly at: number;
  readonly readings: Readings;
}

export class HistoryRecorder {
  readonly #deps: RecorderDeps;
  #last: Sample | undefined;
  #sampling: Promise<Sample> | undefined;
  /** The readings of the day's current step, whose means are written at its end. */
  #dayStep = { at: -1, readings: new Map<string, ResourceUse[]>() };
  #isFailing = false;

  constructor(deps: RecorderDeps) {
    this.#deps = deps;
  }

  /** Call this once in each step of the range `hour`. */
  async round(): Promise<void> {
    await this.#sample();
  }

  async stop(): Promise<void> {
    await this.#sampling;
    await this.#closeDayStep(-1);
  }

  async latest(): Promise<ResourceUse> {
    return (await this.#sample()).readings.get(NODE_SUBJECT) ?? NO_USE;
  }

  /** Returns the subject's points up to `until`, the start of the reader's current step. */
  async read(subject: string, range: HistoryRange, until: number): Promise<HistoryPoint[]> {
    const { spanS, stepS } = HISTORY_SPANS[range];
    const sample = await this.#sample();
    const { history } = this.#deps;
    const subjects = [subject, NODE_SUBJECT];
    const [stored = [], recorded = []] = await history.read("hour", sample.at, subjects);
    const current = sample.readings.get(subject);
    const recent = [
      ...stored.filter(({ at }) => current === undefined || at !== sample.at),
      ...(current === undefined ? [] : [{ at: sample.at, ...current }]),
    ];
    let points = combinePoints(withIdleTimes(subject, recent, recorded), stepS, mean);
    if (range === "day") {
      const [own = [], ofNode = []] = await history.read("day", sample.at, subjects);
      // The hour's lines cover the current step, and a step that a crash has kept from its file.
      // Their first step may be incomplete.
      const written = new Set(own.map(({ at }) => at));
      const oldest = Math.min(sample.at, ...recorded.map(({ at }) => at));
      const added = points.filter(({ at }) => at > oldest || !written.has(at));
      const covered = new Set(added.map(({ at }) => at));
      const older = withIdleTimes(subject, own, ofNode).filter(({ at }) => !covered.has(at));
      points = combinePoints([...older, ...added], stepS, mean);
    }
    const inRange = points.filter(({ at }) => at >= until - spanS && at <= until);
    return subject.startsWith("sandbox ") ? inRange : bridgeGaps(inRange, stepS, until);
  }

  #sample(): Promise<Sample> {
    const last = this.#last;
    if (last !== undefined && this.#deps.clock.monotonic() - last.takenAt < FRESH_MS) {
      return Promise.resolve(last);
    }
    this.#sampling ??= this.#takeSample().finally(() => (this.#sampling = undefined));
    return this.#sampling;
  }

  async #takeSample(): Promise<Sample> {
    const { clock, sampler, listSandboxes, measureHost } = this.#deps;
    const at = stepStart(clock.now() / 1_000, HOUR.stepS);
    // Only the first sample of a step is stored, so that readers do not make the files grow.
    const isStored = at !== this.#last?.at;
    const running = listSandboxes().filter(({ status }) => status === "RUNNING");
    const readings = new Map<string, ResourceUse>();
    readings.set(NODE_SUBJECT, { sandboxes: running.length, ...(await measureHost()) });
    for (const [sandbox, use] of await sampler.round(running, isStored)) {
      readings.set(sandboxSubject(sandbox), use);
    }
    const projects = new Map<string, SandboxInfo[]>();
    for (const sandbox of running) {
      if (sandbox.project === undefined) continue;
      const own = projects.get(sandbox.project) ?? [];
      own.push(sandbox);
      projects.set(sandbox.project, own);
    }
    for (const [project, own] of projects) readings.set(projectSubject(project), sampler.sum(own));
    if (isStored) await this.#record(at, readings);
    this.#last = { takenAt: clock.monotonic(), at, readings };
    return this.#last;
  }

  async #record(at: number, readings: Readings): Promise<void> {
    const dayAt = stepStart(at, DAY.stepS);
    if (dayAt !== this.#dayStep.at) await this.#closeDayStep(dayAt);
    for (const [subject, use] of readings) {
      const all = this.#dayStep.readings.get(subject) ?? [];
      all.push(use);
      this.#dayStep.readings.set(subject, all);
    }
    await this.#append("hour", at, readings);
  }

  async #closeDayStep(nextAt: number): Promise<void> {
    const { at, readings } = this.#dayStep;
    this.#dayStep = { at: nextAt, readings: new Map() };
    const rounds = readings.get(NODE_SUBJECT)?.length ?? 0;
    if (rounds === 0) return;
    const means = [...readings].map(([subject, all]) => {
      const idle = subject.startsWith(PROJECT) ? rounds - all.length : 0;
      return [
        subject,
        combineUse([...all, ...Array<ResourceUse>(idle).fill(NO_USE)], mean),
      ] as const;
    });
    await this.#append("day", at, new Map(means));
  }

  /** A full disk leaves a gap in the history, and stops nothing else. */
  async #append(range: HistoryRange, at: number, readings: Readings): Promise<void> {
    try {
      await this.#deps.history.append(range, at, readings);
      this.#isFailing = false;
    } catch (error) {
      const fields = { reason: errorText(error) };
      if (!this.#isFailing) this.#deps.log.warn("the history could not be written", fields);
      this.#isFailing = true;
    }
  }
}

/**
 * A project has lines only while it has sandboxes here. At the node's other times it used nothing.
 */
function withIdleTimes(
  subject: string,
  points: readonly HistoryPoint[],
  ofNode: readonly HistoryPoint[],
): readonly HistoryPoint[] {
  if (!subject.startsWith(PROJECT)) return points;
  const busy = new Set(points.map(({ at }) => at));
  return [...points, ...ofNode.flatMap(({ at }) => (busy.has(at) ? [] : [{ at, ...NO_USE }]))];
}
