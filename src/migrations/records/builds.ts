/**
 * Releases up to 0.5.0 refuse a stored build with an unknown field. So they keep further fields among
 * the digests of images, under keys that have blanks, and are therefore no images.
 */
import {
  type BuildStep,
  type StepRestrictions,
  type StoredBuild,
  mapStages,
  withoutFields,
} from "../../domain/index.ts";

/** 0.3.0: the fields that have texts over 64 KiB. `stages` then has a placeholder. */
const LONG_TEXTS = "steps with long texts";
const UDP_PORTS = "exposed UDP ports";
const RESTRICTIONS = "restrictions of steps";
/** 0.2.0: the `times` of a copy step. */
const toTimesKey = (stage: number, step: number): string => `times of step ${stage}/${step}`;

/**
 * Lists the secrets that precede those of each restricted step. No such secret exists, so a release
 * that does not know the restriction fails at the step. 0.5.0 removes them by their number.
 */
function listGuards({ options }: StepRestrictions) {
  const guards = [{ name: "restricted-steps-need-0.4.0" }];
  if (options !== undefined) guards.push({ name: "hosts-and-ulimits-of-steps-need-0.5.0" });
  return guards;
}

type RunStep = Extract<BuildStep, { type: "run" }>;

const mapRunSteps = (build: StoredBuild, change: (step: RunStep) => RunStep): StoredBuild =>
  mapStages(build, (stage) => ({
    ...stage,
    steps: stage.steps.map((step) => (step.type === "run" ? change(step) : step)),
  }));

const isHiddenKey = (key: string): boolean => key.includes(" ");

function unpackLongTexts(build: StoredBuild): StoredBuild {
  const packed = build.image_digests?.[LONG_TEXTS];
  if (packed === undefined) return build;
  return { ...build, ...(JSON.parse(packed) as Partial<StoredBuild>) };
}

function unpackTimes(build: StoredBuild): StoredBuild {
  const stages = build.stages.map((stage, stageIndex) => ({
    ...stage,
    steps: stage.steps.map((step, stepIndex) => {
      const times = build.image_digests?.[toTimesKey(stageIndex, stepIndex)];
      return step.type === "copy" && times !== undefined ? { ...step, times } : step;
    }),
  }));
  return { ...build, stages };
}

function unpackUdpPorts(build: StoredBuild): StoredBuild {
  const packed = build.image_digests?.[UDP_PORTS];
  if (packed === undefined) return build;
  const exposed_udp_ports = JSON.parse(packed) as number[];
  return { ...build, image_changes: { ...build.image_changes, exposed_udp_ports } };
}

function unpackRestrictions(build: StoredBuild): StoredBuild {
  const packed = build.image_digests?.[RESTRICTIONS];
  if (packed === undefined) return build;
  const restrictions = JSON.parse(packed) as StepRestrictions;
  const unguarded = mapRunSteps(build, ({ secrets: guarded = [], ...step }) => {
    const secrets = guarded.slice(listGuards(restrictions).length);
    return secrets.length === 0 ? step : { ...step, secrets };
  });
  return { ...unguarded, restrictions };
}

function withoutHiddenKeys(build: StoredBuild): StoredBuild {
  const digests = Object.entries(build.image_digests ?? {}).filter(([key]) => !isHiddenKey(key));
  if (digests.length === 0) return withoutFields(build, "image_digests");
  return { ...build, image_digests: Object.fromEntries(digests) };
}

/** Returns the same object if the build hides nothing. The result is not validated. */
export function upgradeBuild(stored: Record<string, unknown>): Record<string, unknown> {
  let build = stored as StoredBuild;
  if (!Object.keys(build.image_digests ?? {}).some(isHiddenKey)) return stored;
  try {
    build = unpackLongTexts(build);
    build = unpackTimes(build);
    build = unpackUdpPorts(build);
    build = unpackRestrictions(build);
    return withoutHiddenKeys(build);
  } catch {
    // A damaged build must not make its job unreadable. It keeps its guards, so it runs no step.
    return stored;
  }
}

function packUdpPorts(build: StoredBuild): StoredBuild {
  const { exposed_udp_ports: ports, ...image_changes } = build.image_changes ?? {};
  if (ports === undefined) return build;
  const image_digests = { ...build.image_digests, [UDP_PORTS]: JSON.stringify(ports) };
  return { ...build, image_changes, image_digests };
}

function packRestrictions({ restrictions, ...build }: StoredBuild): StoredBuild {
  if (restrictions === undefined) return build;
  const guarded = mapRunSteps(build, (step) => ({
    ...step,
    secrets: [...listGuards(restrictions), ...(step.secrets ?? [])],
  }));
  const image_digests = { ...build.image_digests, [RESTRICTIONS]: JSON.stringify(restrictions) };
  return { ...guarded, image_digests };
}

/** Returns the build as 0.5.0 stores it. 0.5.0 refuses the build if the guards exceed 64 secrets. */
export const toPreviousBuild = (build: Record<string, unknown>): Record<string, unknown> =>
  packUdpPorts(packRestrictions(build as StoredBuild));
