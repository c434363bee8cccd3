/**
 * Fencing: a leader's writes carry the epoch of its leadership, and it does not change a record
 * that a later leader has written. A leadership knows by its clock when it has ended, but a host that
 * was suspended as a whole may wake with a clock that stood still.
 *
 * A leader sends no commands: it writes records, and each node acts on the newest one it knows. So
 * a late or duplicated message is only an older version, which every node ignores.
 */
import { AppError } from "../../domain/index.ts";
import type { Leadership } from "../ports/ports.ts";

/**
 * Wraps a change made by a leader. It is refused when the leadership has ended or a later leader
 * has written the record; otherwise the new value carries the epoch.
 * @throws (from the change) AppError leadership_lost, fenced
 */
export const fenced =
  <T extends object>(
    leadership: Leadership,
    change: (current: T | undefined) => T | null | undefined,
  ): typeof change =>
  (current) => {
    if (!leadership.isValid()) {
      throw new AppError("leadership_lost", `the leadership of ${leadership.templateId} has ended`);
    }
    const epoch = (current as { readonly epoch?: number } | undefined)?.epoch ?? 0;
    if (epoch > leadership.epoch) {
      throw new AppError("fenced", `${leadership.templateId} was written by epoch ${epoch}`);
    }
    const next = change(current);
    // The value has the same type with one field set, which a generic record type cannot express.
    return next === null || next === undefined ? next : { ...next, epoch: leadership.epoch };
  };
