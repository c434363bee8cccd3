import type { Clock, LayerDescriptor, RootfsBuildProgress } from "../domain/index.ts";
import type { RunProgress } from "./rootfs-run.ts";

/** Shortest time between two progress reports. People need no more. */
const INTERVAL_MS = 200;

const sumBytes = (layers: readonly LayerDescriptor[]): number =>
  layers.reduce((sum, layer) => sum + layer.sizeBytes, 0);

/**
 * Combines the progress of sources and build, limits the rate of reports, and measures the phases.
 * PULLING lasts until the first layer's bytes are being unpacked.
 */
export class BuildMeter {
  readonly #clock: Clock;
  readonly #started: number;
  readonly #timings = new Map<string, number>();
  readonly #report: ((progress: RootfsBuildProgress) => void) | undefined;
  #phaseStarted: number;
  #reported = Number.NEGATIVE_INFINITY;
  #progress: RootfsBuildProgress;

  /** @param skipped number of the lowest layers that are not read, and count as done */
  constructor(
    clock: Clock,
    layers: readonly LayerDescriptor[],
    report?: (progress: RootfsBuildProgress) => void,
    skipped = 0,
  ) {
    this.#clock = clock;
    this.#report = report;
    this.#started = this.#phaseStarted = clock.monotonic();
    this.#progress = {
      downloadedBytes: sumBytes(layers.slice(0, skipped)),
      totalBytes: sumBytes(layers),
      completedLayers: skipped,
      totalLayers: layers.length,
      entries: 0,
      writtenBytes: 0,
      phase: "PULLING",
    };
    this.#show(true);
  }

  /** Callback for `openLayer`. */
  readonly onBytes = (bytes: number): void => {
    const downloadedBytes = this.#progress.downloadedBytes + bytes;
    this.#progress = { ...this.#progress, downloadedBytes };
    this.#show(false);
  };

  onRun(run: RunProgress): void {
    const before = this.#progress;
    this.#progress = { ...before, ...run };
    const next = run.phase !== before.phase;
    if (next) this.#endPhase(before.phase);
    this.#show(next || run.completedLayers !== before.completedLayers);
  }

  /** Ends the measurement. Returns the milliseconds of each phase and in total. */
  end(): Record<string, number> {
    this.#endPhase(this.#progress.phase);
    this.#show(true);
    this.#timings.set("total_ms", this.#clock.monotonic() - this.#started);
    return Object.fromEntries(this.#timings);
  }

  #endPhase(phase: RootfsBuildProgress["phase"]): void {
    const now = this.#clock.monotonic();
    this.#timings.set(`${phase.toLowerCase()}_ms`, now - this.#phaseStarted);
    this.#phaseStarted = now;
  }

  #show(always: boolean): void {
    if (this.#report === undefined) return;
    const now = this.#clock.monotonic();
    if (!always && now - this.#reported < INTERVAL_MS) return;
    this.#reported = now;
    this.#report(this.#progress);
  }
}
