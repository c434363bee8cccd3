/**
 * Stores a build's `step_network` and `step_rules`. 0.3.0 refuses a stored build with an unknown
 * field, so they are among the digests of images, where that release takes any key.
 */
import { z } from "zod";
import { withoutFields } from "../base/fields.ts";
import { networkConfigSchema } from "../guest/egress/network-rules.ts";
import { encryptedSchema } from "../guest/egress/secret.ts";
import { type StoredBuild, mapStages } from "./build-request.ts";
import type { BuildStep } from "./build-steps.ts";

/** Has blanks, so it is no image. */
const KEY = "restrictions of steps";

/** 0.3.0 would run the steps without their restrictions. It fails at this missing secret instead. */
const GUARD = "restricted-steps-need-0.4.0";

const restrictionsSchema = z.object({
  network: networkConfigSchema.optional(),
  /** Encrypted, because their headers may have keys. */
  rules: encryptedSchema.optional(),
});
export type StepRestrictions = z.infer<typeof restrictionsSchema>;

export const toStepRulesPurpose = (project: string | undefined) => ["step rules", project];

type RunStep = Extract<BuildStep, { type: "run" }>;

const mapRunSteps = (build: StoredBuild, change: (step: RunStep) => RunStep): StoredBuild =>
  mapStages(build, (stage) => ({
    ...stage,
    steps: stage.steps.map((step) => (step.type === "run" ? change(step) : step)),
  }));

export const packRestrictions = (build: StoredBuild, packed: StepRestrictions): StoredBuild => ({
  ...mapRunSteps(withoutFields(build, "step_network", "step_rules"), (step) => ({
    ...step,
    secrets: [{ name: GUARD }, ...(step.secrets ?? [])],
  })),
  image_digests: { ...build.image_digests, [KEY]: JSON.stringify(packed) },
});

export function unpackRestrictions(stored: StoredBuild): StepRestrictions & { build: StoredBuild } {
  const packed = stored.image_digests?.[KEY];
  if (packed === undefined) return { build: stored };
  const build = mapRunSteps(stored, ({ secrets: guarded = [], ...step }) => {
    const secrets = guarded.slice(1);
    return secrets.length === 0 ? step : { ...step, secrets };
  });
  return { ...restrictionsSchema.parse(JSON.parse(packed)), build };
}
