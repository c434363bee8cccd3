/** Ports for time, randomness, files and logging. The simulation replaces all of them. */

export interface Clock {
  /** Wall clock in milliseconds since the epoch. Only for display and for stored timestamps. */
  now(): number;
  /** Monotonic milliseconds, for durations and deadlines. */
  monotonic(): number;
  /** Resolves after `ms`; rejects with the signal's reason when it aborts. */
  sleep(ms: number, options?: { signal?: AbortSignal }): Promise<void>;
  /** Calls back once after `ms`, without keeping the process alive. */
  after(ms: number, callback: () => void): { cancel(): void };
}

export interface Random {
  bytes(length: number): Uint8Array;
  /** RFC 9562 version 4. */
  uuid(): string;
}

/** File operations within the daemon's own folders. */
export interface Folders {
  /** Lists the names in a folder; none when it does not exist. */
  names(dir: string): Promise<readonly string[]>;
  /**
   * Removes a file, or a folder with its contents, and resolves when that is durable. Does nothing
   * if it is gone.
   * @param options.mayReturn cheaper, and not durable: for a file that the next daemon would remove
   */
  remove(path: string, options?: { readonly mayReturn?: boolean }): Promise<void>;
  /** Hard-links a file, or copies it where that is impossible. */
  link(from: string, to: string): Promise<void>;
  /** Undefined when the file does not exist. @throws when it cannot be read now */
  read(path: string): Promise<string | undefined>;
  /**
   * Writes a file atomically, and resolves when it is durable. The folder must exist.
   * @param options.isInPlace cheaper, and not atomic: for a file that nothing refers to yet
   */
  write(path: string, text: string, options?: { readonly isInPlace?: boolean }): Promise<void>;
}

export type LogFields = Record<string, unknown>;

export interface Log {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
  child(fields: LogFields): Log;
}
