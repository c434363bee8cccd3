/**
 * Sleep: the process of an idle sandbox ends, and its next use starts a new process with the saved
 * state. Clients see the sandbox as RUNNING all the time.
 */

/** What a host sees of a running guest. The counters start with the guest's process. */
export interface GuestActivity {
  /** Time since the last command, file request or connection through the agent; 0 during one. */
  readonly unusedMs: number;
  /** Whether the guest has an open network connection, in either direction. */
  readonly hasConnections: boolean;
  readonly networkBytes: number;
  /** Without the time in which the guest has returned its cache. */
  readonly cpuMs: number;
}

/** The part of a runtime driver with the capability `sleep`. `resume` wakes a sandbox. */
export interface DriverSleep {
  /**
   * Leaves out the guests that do not respond, or whose agent is too old. Covers many
   * sandboxes: several drivers each get their own ids, and their maps are joined.
   */
  readActivities(sandboxIds: readonly string[]): Promise<ReadonlyMap<string, GuestActivity>>;
  /** Time since the last connection to an exposed port; 0 during one, and Infinity if none is known. */
  readPortsUnusedMs?(sandboxId: string): Promise<number>;
  /**
   * Pauses a sandbox so that its users do not notice: its processes keep their handles, and its
   * host ports stay open.
   * @param options.thaw as for `pause`. The sandbox then sleeps also while it is in use.
   * @param options.hurry suspends the guest even if its agent is not ready, which may end its streams
   * @returns false when the sandbox is in use, and runs on
   * @throws AppError as `pause`
   */
  begin(
    sandboxId: string,
    options: { signal: AbortSignal; thaw?: () => Promise<void>; hurry?: AbortSignal },
  ): Promise<boolean>;
  /** Tells the driver that the node has frozen the guest, whose silence so far is then no fault. */
  excuseSilence?(sandboxId: string): Promise<void>;
  /** Opens the host ports of a sandbox that an earlier daemon has put to sleep. */
  adopt(sandbox: { sandboxId: string; ports: SleepingPorts }): Promise<void>;
  /** Turns a sleeping sandbox into a paused sandbox. */
  end(sandboxId: string): Promise<void>;
  /**
   * Sets the function that wakes a sandbox when a host port or a handle is used. If the function
   * rejects, that use fails.
   */
  onDemand(wake: (sandboxId: string) => Promise<void>): void;
}

type SleepingPorts = Readonly<Record<string, { host: string; port: number }>>;
