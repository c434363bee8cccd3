/** A project's policy: the network rules and the ceilings of rates that bind each of its guests. */
import { z } from "zod";
import { networkConfigSchema } from "../base/network-schema.ts";
import { diskIopsSchema, diskRateSchema, networkRateSchema } from "../base/schema-fields.ts";
import { pickFields } from "../base/fields.ts";

const ceiling = (rate: z.ZodNumber, name: string) =>
  rate
    .nullable()
    .optional()
    .describe(`highest ${name} of each of the project's guests; null: no ceiling`);

export const projectPolicySchema = z.object({
  network: networkConfigSchema
    .nullable()
    .optional()
    .describe("rules that a destination must pass besides each guest's own rules; null: no rules"),
  max_disk_bytes_per_s: ceiling(diskRateSchema, "disk_bytes_per_s"),
  max_disk_iops: ceiling(diskIopsSchema, "disk_iops"),
  max_network_bytes_per_s: ceiling(networkRateSchema, "network_bytes_per_s"),
});
export type ProjectPolicy = z.infer<typeof projectPolicySchema>;

const POLICY_FIELDS = projectPolicySchema.keyof().options;

/** Picks the fields that restrict anything. Undefined if there are none. */
export function toPolicy(settings: ProjectPolicy): ProjectPolicy | undefined {
  const fields = POLICY_FIELDS.filter((field) => (settings[field] ?? null) !== null);
  return fields.length === 0 ? undefined : pickFields(settings, fields);
}

/** Also true after the policy was lifted, because its fields then stay as null. */
export const hasHadPolicy = (settings: ProjectPolicy = {}): boolean =>
  POLICY_FIELDS.some((field) => settings[field] !== undefined);
