/** A field has its unit in its name, but an option takes values such as `2Gi` or `7d`. */
import { exactSize, durationText, formatBytes } from "../../domain/core.ts";

const MIB = 1024 ** 2;

export interface FieldUnit {
  /** Writes a value for a message. May round. */
  readonly describe: (value: number) => string;
  /** Writes a value as options read it. */
  readonly spell: (value: number) => string;
}

const UNITS: readonly (readonly [field: RegExp, unit: FieldUnit])[] = [
  [/bytes(_per_s)?$/, { describe: formatBytes, spell: exactSize }],
  [/_mib$/, { describe: (mib) => formatBytes(mib * MIB), spell: (mib) => exactSize(mib * MIB) }],
  [/_(s|seconds)$/, { describe: durationText, spell: durationText }],
  [/_millis$/, { describe: (millis) => `${millis} millicores`, spell: String }],
];

export const findUnit = (field: string): FieldUnit | undefined =>
  UNITS.find(([pattern]) => pattern.test(field))?.[1];
