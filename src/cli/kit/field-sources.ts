/** Lets a command say where fields of its request come from, if no option or argument has them. */
import type { CliIo } from "../../client/api/io.ts";

export interface FieldSources {
  /** Names the file that has the fields for which no option was given. */
  readonly file?: string | undefined;
  /** Names the source of a field; undefined for one that an option or argument has supplied. */
  readonly nameSource?: (path: readonly string[]) => string | undefined;
}

/** Each run of a command has its own `CliIo`. */
const SOURCES = new WeakMap<CliIo, FieldSources>();

export const setFieldSources = (io: CliIo, sources: FieldSources): void =>
  void SOURCES.set(io, sources);

export const readFieldSources = (io: CliIo): FieldSources => SOURCES.get(io) ?? {};
