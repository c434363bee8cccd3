/** The restrictions of a build's steps, as its job stores the request's `step_…` fields. */
import { z } from "zod";
import { networkConfigSchema } from "../base/network-schema.ts";
import { guestOptionsSchema } from "../guest/agent/guest-options.ts";
import { encryptedSchema } from "../guest/egress/secret.ts";

export const stepRestrictionsSchema = z.object({
  network: networkConfigSchema.optional(),
  /** Encrypted, because their headers may have keys. */
  rules: encryptedSchema.optional(),
  options: guestOptionsSchema.pick({ hosts: true, ulimits: true }).optional(),
});
export type StepRestrictions = z.infer<typeof stepRestrictionsSchema>;

export const toStepRulesPurpose = (project: string | undefined) => ["step rules", project];
