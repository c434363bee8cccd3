/** The port of an S3 bucket. Names are relative to the configured prefix. */
export interface ObjectRange {
  readonly start: number;
  readonly length: number;
}

/** Every method rejects with an error that an operator can act on. */
export interface ObjectStore {
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** @returns undefined if the object does not exist */
  get(name: string, range?: ObjectRange): Promise<Uint8Array | undefined>;
  /** Returns the whole names that begin with the prefix. */
  list(prefix: string): Promise<string[]>;
  /** Does nothing if the object is gone. */
  remove(name: string): Promise<void>;
}
