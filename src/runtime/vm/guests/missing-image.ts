/**
 * Ends the wait for a guest whose image cannot be fetched. The guest's read itself goes on, because
 * an I/O error would crash programs that can continue after a repair.
 */
import { AppError, type Clock, isImageMissing, untilAborted } from "../../../domain/index.ts";

export const MISSING_IMAGE_MS = 60_000;
/** Time is counted in periods, so that a stall of the daemon itself does not count. */
const PERIOD_MS = 1_000;

export interface ImageWatch {
  readonly clock: Clock;
  readonly templateId: string;
  /** Describes the download that the VM's disk waits for. */
  readonly diskNote: () => string | undefined;
}

/**
 * Waits for something that the guest does. A slow download does not end the wait.
 * @throws AppError fetch_failed
 */
export async function unlessImageIsMissing<T>(watch: ImageWatch, work: Promise<T>): Promise<T> {
  const missing = new AbortController();
  let waitedMs = 0;
  const check = () => {
    const note = watch.diskNote();
    waitedMs = isImageMissing(note) ? waitedMs + PERIOD_MS : 0;
    if (waitedMs < MISSING_IMAGE_MS) return void (timer = watch.clock.after(PERIOD_MS, check));
    const text = `the image ${watch.templateId} cannot be read, and ${note}`;
    missing.abort(new AppError("fetch_failed", text));
  };
  let timer = watch.clock.after(PERIOD_MS, check);
  return untilAborted(work, missing.signal).finally(() => timer.cancel());
}
