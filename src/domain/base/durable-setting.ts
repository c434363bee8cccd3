/** Whether a sandbox outlives its node, as projects, templates and sandboxes set it. */
import { z } from "zod";

/** Longest time between two checkpoints: a week. */
const MAX_CHECKPOINT_EVERY_S = 7 * 24 * 3_600;

export const checkpointEveryS = z.number().int().min(0).max(MAX_CHECKPOINT_EVERY_S);

/** The settings of a template or a project. They apply to sandboxes that start later. */
export const durableDefaultFields = {
  durable: z
    .boolean()
    .nullable()
    .optional()
    .describe("default of durable for new sandboxes; null: no default"),
  checkpoint_every_s: checkpointEveryS
    .nullable()
    .optional()
    .describe("default of checkpoint_every_s for new durable sandboxes; null: no default"),
};

/** Any request, template or project. */
export interface DurableSetting {
  readonly durable?: boolean | null | undefined;
  readonly checkpoint_every_s?: number | null | undefined;
}

/** Returns each field of the first object that has it. */
export function durableFields(...sources: readonly (DurableSetting | undefined)[]): {
  durable?: boolean;
  checkpoint_every_s?: number;
} {
  const durable = sources
    .map((source) => source?.durable)
    .find((source) => typeof source === "boolean");
  const seconds = sources
    .map((source) => source?.checkpoint_every_s)
    .find((source) => typeof source === "number");
  return {
    ...(durable !== undefined && { durable }),
    ...(seconds !== undefined && { checkpoint_every_s: seconds }),
  };
}
