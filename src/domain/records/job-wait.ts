/** Why a job makes no progress, and how its work reports that. */

export const WAIT_REASONS = ["slot", "conversion", "disk_space", "registry"] as const;

export interface JobWait {
  readonly reason: (typeof WAIT_REASONS)[number];
  /** Begins with "waiting for". Clients print each new message, so it has no running numbers. */
  readonly message: string;
}

/** Lets work give up its job's slot while it only waits. */
export interface Waiter {
  /** Begins a wait, or changes its cause. */
  pause(wait: JobWait): void;
  /** Ends the wait, if there is one, and queues for a slot. @throws the reason of the job's abort */
  resume(): Promise<void>;
}
