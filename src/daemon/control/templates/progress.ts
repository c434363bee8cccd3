/**
 * Publishes a job's live progress as one fact, written at most every `progressIntervalMs` and never
 * flushed to the disk.
 */
import {
  LIMITS,
  withoutUndefined,
  type Clock,
  type JobProgress,
  type ResolvedImage,
  type RootfsBuildProgress,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Facts } from "../records/records.ts";
import type { ReportedWait } from "./job-turn.ts";

export interface ProgressReporter {
  layers(image: ResolvedImage): void;
  build(state: RootfsBuildProgress): void;
  wait(wait: ReportedWait | undefined): void;
  /** Returns what the latest conversion has written. */
  readonly writtenBytes: () => number;
  replicas(ended: number, expected: number): void;
  /** Writes the last state, if there was any. Later calls do nothing. */
  end(): void;
}

export function createProgress(deps: {
  readonly facts: Facts;
  readonly clock: Clock;
  readonly jobId: string;
}): ProgressReporter {
  const { facts, clock, jobId } = deps;
  let state: JobProgress = {
    job_id: jobId,
    phase_ratio: 0,
    pull_total_bytes: 0,
    pull_downloaded_bytes: 0,
    pull_total_layers: 0,
    pull_completed_layers: 0,
    pull_speed_bps: 0,
    written_bytes: 0,
    entries: 0,
    note: "",
  };
  let writtenAt: number | undefined;
  let timer: { cancel(): void } | undefined;
  let ended = false;
  let replicasNote = "";
  let last: { bytes: number; at: number } | undefined;

  const write = () => {
    timer = undefined;
    writtenAt = clock.monotonic();
    // The next write replaces a lost one, and the job's record has the final state.
    facts.put("job-progress", jobId, state, { sync: false }).catch(() => undefined);
  };
  const change = (next: Partial<JobProgress>) => {
    if (ended) return;
    state = withoutUndefined({ ...state, ...next });
    if (timer !== undefined) return;
    if (writtenAt === undefined) return write();
    const wait = writtenAt + LIMITS.progressIntervalMs - clock.monotonic();
    if (wait <= 0) write();
    else timer = clock.after(wait, write);
  };

  return {
    layers: (image) =>
      change({
        pull_total_layers: image.layers.length,
        pull_total_bytes: image.layers.reduce((sum, layer) => sum + layer.sizeBytes, 0),
      }),
    build(progress) {
      const now = clock.monotonic();
      // The first report counts the layers that are not downloaded.
      last ??= { bytes: progress.downloadedBytes, at: now };
      const seconds = (now - last.at) / 1_000;
      let speed = state.pull_speed_bps;
      // When a layer is downloaded again, the byte count drops and there is no speed.
      if (progress.downloadedBytes < last.bytes) speed = 0;
      else if (seconds >= 0.2)
        speed = Math.round((progress.downloadedBytes - last.bytes) / seconds);
      if (seconds >= 0.2 || progress.downloadedBytes < last.bytes) {
        last = { bytes: progress.downloadedBytes, at: now };
      }
      const ratio = progress.totalBytes === 0 ? 1 : progress.downloadedBytes / progress.totalBytes;
      change({
        phase_ratio: Math.min(1, progress.phase === "BUILDING_EXT4" ? 0.5 : ratio),
        pull_total_bytes: progress.totalBytes,
        pull_downloaded_bytes: progress.downloadedBytes,
        pull_total_layers: progress.totalLayers,
        pull_completed_layers: progress.completedLayers,
        pull_speed_bps: speed,
        written_bytes: progress.writtenBytes,
        entries: progress.entries,
      });
    },
    wait: (wait) =>
      change({
        waiting_for: wait?.reason,
        registry_wait: wait?.limit,
        note: wait?.message ?? replicasNote,
        pull_speed_bps: 0,
      }),
    writtenBytes: () => state.written_bytes,
    replicas(done, expected) {
      replicasNote = `${done} of ${expected} nodes done`;
      change({
        phase_ratio: expected === 0 ? 1 : done / expected,
        pull_speed_bps: 0,
        ...(state.waiting_for === undefined && { note: replicasNote }),
      });
    },
    end() {
      if (ended) return;
      timer?.cancel();
      state = { ...state, pull_speed_bps: 0 };
      if (writtenAt !== undefined) write();
      ended = true;
    },
  };
}

/** A job may be deleted while this node is starting, or before its last progress is written. */
export async function dropForgottenProgress({
  catalog,
  records,
  facts,
}: NodeDeps<"catalog" | "records" | "facts">): Promise<void> {
  for (const { id } of [...catalog.list("job-progress", { owner: facts.nodeId })]) {
    if (records.get("job", id) !== undefined) continue;
    await facts.put("job-progress", id, undefined, { sync: false });
  }
}
