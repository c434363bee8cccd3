/** Reads a Dockerfile and its context, and makes the stages of the request and the uploads. */
import { errorText, AppError, LIMITS, tooLargeText } from "../../domain/core.ts";
import type { BuildStage, BuildStep } from "../../domain/index.ts";
import type { Upload } from "./archive.ts";
import { absoluteImage } from "./parent-images.ts";
import { ContextFiles } from "./context-files.ts";
import { packCopy } from "./pack.ts";
import { Findings } from "./findings.ts";
import type { BuildPlan, PlannedStage } from "./plan.ts";

export interface PreparedBuild {
  readonly stages: BuildStage[];
  /** For each stage, the instruction that each of its steps belongs to. */
  readonly labels: readonly (readonly string[])[];
  /** By hash. */
  readonly uploads: ReadonlyMap<string, Upload>;
  readonly notes: readonly string[];
  readonly hints: readonly string[];
}

const HUGE_BYTES = 100 * 1024 ** 2;

/**
 * Packs what the plan copies.
 * @param dir the context
 * @param dockerfile its path, for the ignore file beside it; undefined if it has none
 * @throws AppError invalid_request with all problems
 */
export async function prepareBuild(
  plan: BuildPlan,
  { dir, dockerfile, file }: { dir: string; dockerfile: string | undefined; file: string },
): Promise<PreparedBuild> {
  const context = await ContextFiles.open(dir, dockerfile);
  const findings = new Findings(file);
  const uploads = new Map<string, Upload>();
  const sizes = new Map<string, number>();
  const labels: string[][] = [];
  const pack = async (stage: PlannedStage): Promise<BuildStage> => {
    const { labels: planned, steps: written, image, ...rest } = stage;
    const steps: BuildStep[] = [];
    const own: string[] = [];
    for (const [at, step] of written.entries()) {
      const made: BuildStep[] = [];
      if (step.type !== "context") made.push(step);
      else {
        try {
          const packed = await packCopy(step, context);
          for (const upload of packed.uploads) uploads.set(upload.hash, upload);
          for (const [name, bytes] of packed.sizes) {
            sizes.set(name, Math.max(bytes, sizes.get(name) ?? 0));
          }
          for (const source of packed.unmatched) {
            findings.note(step.line, `${source} matches no file, so nothing is copied for it`);
          }
          made.push(...packed.steps);
        } catch (error) {
          findings.refuse(step.line, errorText(error));
        }
      }
      steps.push(...made);
      // The translation has not counted the steps that it adds itself, nor those of archives.
      findings.checkStepCount(Number(step.at?.split(":").at(-1)), steps.length);
      own.push(...made.map(() => planned[at] ?? ""));
    }
    labels.push(own);
    return { ...rest, ...(image === undefined ? {} : { image: absoluteImage(dir, image) }), steps };
  };
  const stages: BuildStage[] = [];
  for (const stage of plan.stages) stages.push(await pack(stage));
  findings.throwProblems();
  assertRequestSize(file, { stages, image_changes: plan.image_changes });
  return { stages, labels, uploads, notes: findings.notes, hints: sizeHints(sizes) };
}

/** The daemon would refuse the request without a word about the Dockerfile. */
function assertRequestSize(file: string, request: object): void {
  if (Buffer.byteLength(JSON.stringify(request)) <= LIMITS.requestBodyBytes) return;
  const subject = `${file}: the request with its steps, labels and ports`;
  throw new AppError("invalid_request", tooLargeText(subject, LIMITS.requestBodyBytes));
}

function sizeHints(sizes: ReadonlyMap<string, number>): string[] {
  return [...sizes].flatMap(([name, bytes]) => {
    if (name === "" || bytes < HUGE_BYTES) return [];
    const size = `${Math.round(bytes / 1024 ** 2)} MiB`;
    return [
      `${size} of the copied files are in ${name}: if the build does not need them, add ${name} to .dockerignore`,
    ];
  });
}
