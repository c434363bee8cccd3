/**
 * Stores a build's `step_…` fields. Earlier releases refuse a stored build with an unknown field,
 * so these fields are among the digests of images, where those releases take any key.
 */
import { z } from "zod";
import { withoutFields } from "../base/fields.ts";
import { guestOptionsSchema } from "../guest/agent/guest-options.ts";
import { encryptedSchema } from "../guest/egress/secret.ts";
import { type StoredBuild, hasStepOptions, mapStages } from "./build-request.ts";
import type { BuildStep } from "./build-steps.ts";
import { networkConfigSchema } from "../base/network-schema.ts";

/** Has blanks, so it is no image. */
const KEY = "restrictions of steps";

/** 0.3.0 would run the steps without their restrictions. It fails at this missing secret instead. */
const GUARD = "restricted-steps-need-0.4.0";
/** 0.4.0 would ignore `options`. It removes only the first guard, and fails at this second guard. */
const OPTIONS_GUARD = "hosts-and-ulimits-of-steps-need-0.5.0";

const restrictionsSchema = z.object({
  network: networkConfigSchema.optional(),
  /** Encrypted, because their headers may have keys. */
  rules: encryptedSchema.optional(),
  options: guestOptionsSchema.pick({ hosts: true, ulimits: true }).optional(),
});
export type StepRestrictions = z.infer<typeof restrictionsSchema>;

export const toStepRulesPurpose = (project: string | undefined) => ["step rules", project];

type RunStep = Extract<BuildStep, { type: "run" }>;

const mapRunSteps = (build: StoredBuild, change: (step: RunStep) => RunStep): StoredBuild =>
  mapStages(build, (stage) => ({
    ...stage,
    steps: stage.steps.map((step) => (step.type === "run" ? change(step) : step)),
  }));

const listGuards = ({ options }: StepRestrictions) =>
  (options === undefined ? [GUARD] : [GUARD, OPTIONS_GUARD]).map((name) => ({ name }));

/** @param rules the build's `step_rules`, encrypted */
export function packRestrictions(
  build: StoredBuild,
  rules: StepRestrictions["rules"],
): StoredBuild {
  const { step_network: network, step_hosts: hosts, step_ulimits: ulimits, ...rest } = build;
  const packed = {
    network,
    rules,
    options: hasStepOptions(build) ? { hosts, ulimits } : undefined,
  };
  return {
    ...mapRunSteps(withoutFields(rest, "step_rules"), (step) => ({
      ...step,
      secrets: [...listGuards(packed), ...(step.secrets ?? [])],
    })),
    image_digests: { ...build.image_digests, [KEY]: JSON.stringify(packed) },
  };
}

export function unpackRestrictions(stored: StoredBuild): StepRestrictions & { build: StoredBuild } {
  const packed = stored.image_digests?.[KEY];
  if (packed === undefined) return { build: stored };
  const restrictions = restrictionsSchema.parse(JSON.parse(packed));
  const build = mapRunSteps(stored, ({ secrets: guarded = [], ...step }) => {
    const secrets = guarded.slice(listGuards(restrictions).length);
    return secrets.length === 0 ? step : { ...step, secrets };
  });
  return { ...restrictions, build };
}
