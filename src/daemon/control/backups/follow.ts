/** Opens the export of a volume or sandbox that may be busy, or may move during a backup. */
import { isAppError, type Clock } from "../../../domain/index.ts";

/** Outlasts a sandbox's start, a snapshot, and the move of a small volume. */
const RETRY = { times: 60, pauseMs: 1_000 };
const PASSING = [
  "volume_busy",
  "move_in_progress",
  "volume_not_found",
  "sandbox_not_found",
  "wrong_status",
];

export interface Waiting {
  readonly clock: Pick<Clock, "sleep">;
  readonly signal?: AbortSignal | undefined;
}

/**
 * @param find returns the subject as it is listed now, or undefined if it is gone
 * @returns undefined if the subject has been deleted since it was listed
 */
export async function openFollowing<Listed, Opened>(
  { clock, signal }: Waiting,
  listed: Listed,
  open: (subject: Listed) => Promise<Opened>,
  find: () => Promise<Listed | undefined>,
): Promise<Opened | undefined> {
  let subject: Listed | undefined = listed;
  for (let attempt = 1; subject !== undefined; attempt++) {
    try {
      return await open(subject);
    } catch (error) {
      if (!isAppError(error) || !PASSING.includes(error.code) || attempt === RETRY.times)
        throw error;
    }
    await clock.sleep(RETRY.pauseMs, signal && { signal });
    subject = await find();
  }
  return undefined;
}
