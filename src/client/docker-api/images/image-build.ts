/** Makes an image from the text of a Dockerfile, for `build`, `commit` and `import`. */
import {
  type BuildStep,
  type BuildTemplateRequest,
  DEFAULT_ARCHITECTURE,
} from "../../../domain/index.ts";
import { cancelBuild, sendUploads } from "../../dockerfile/build-calls.ts";
import type { ContextCopy } from "../../dockerfile/plan.ts";
import { prepareBuild } from "../../dockerfile/prepare.ts";
import { BuildProgress } from "../../dockerfile/progress.ts";
import type { ParentImage } from "../../dockerfile/scope.ts";
import type { StepOptions } from "../../sandboxes/step-options.ts";
import {
  type TranslateOptions,
  listSecretMounts,
  translateDockerfile,
} from "../../dockerfile/translate.ts";
import { followLog } from "../../api/job-lines.ts";
import { allowsSecret, toPolicyNetwork, toPolicyRules } from "../../sandboxes/policy.ts";
import type { Engine } from "../engine.ts";
import { DockerError, toDockerError } from "../protocol/errors.ts";
import type { Query } from "../protocol/exchange.ts";
import { publishImage } from "./images.ts";
import { findLine } from "../../dockerfile/field-lines.ts";

export type Parents = ReadonlyMap<string, ParentImage & { readonly template: string }>;

export interface BuildContext {
  /** The folder, or a function that fetches one with at least the sources of these steps. */
  readonly dir: string | ((copies: readonly ContextCopy[]) => Promise<string>);
  readonly dockerfile: string | undefined;
  readonly file: string;
}

export interface ImageBuild {
  readonly text: string;
  readonly options: TranslateOptions;
  readonly parents: Parents;
  readonly context: BuildContext;
  readonly names: readonly string[];
  readonly stepOptions?: StepOptions;
  /** Reports whether the client has a value of its own for a secret. */
  readonly offersSecret?: (name: string) => Promise<boolean>;
  /** Adjusts what the Dockerfile says. */
  readonly complete?: (request: BuildTemplateRequest) => BuildTemplateRequest;
  readonly print?: (line: string) => void;
}

export const IMAGE_OPTIONS = {
  architecture: DEFAULT_ARCHITECTURE,
  isImage: true,
  buildArgs: new Map<string, string>(),
};

/** Clients look for docker's sentence about a command that has failed. */
function describeFailure(message: string, step: BuildStep | undefined): string {
  const code = /the command ended with code (\d+)/.exec(message)?.[1];
  return code === undefined || step?.type !== "run"
    ? message
    : `The command '${step.words.join(" ")}' returned a non-zero code: ${code}`;
}

/** A step would succeed without the client's value, and the image would be wrong. */
const refuseSecret = (name: string): DockerError =>
  new DockerError(
    400,
    `the build cannot take the secret ${name} from docker's --secret or compose's build.secrets, ` +
      "because its value would stay in the build cache: remove the secret there, store it with " +
      `\`templatecenter secret create ${name} --host HOST\`, and start docker-api with --secret ${name}`,
  );

/** @returns the template's id @throws DockerError */
export async function buildImage(
  engine: Engine,
  call: Query,
  {
    text,
    options,
    parents,
    context,
    names,
    stepOptions,
    offersSecret,
    complete = (request) => request,
    print = () => undefined,
  }: ImageBuild,
): Promise<string> {
  const { io, client, size, policy } = engine;
  for (const name of listSecretMounts(text, { ...options, parents })) {
    if (await offersSecret?.(name)) throw refuseSecret(name);
  }
  const secretChoice = {
    allows: (name: string) => allowsSecret(policy, name),
    advise: (name: string) => `start docker-api with --secret ${name} to allow the stored one`,
  };
  const plan = translateDockerfile(text, { ...options, parents, secretChoice });
  const stages = plan.stages.map((stage) => {
    const parent = parents.get(stage.image ?? "");
    return parent === undefined ? stage : { ...stage, image: undefined, template: parent.template };
  });
  const copies = stages.flatMap(({ steps }) => steps.filter((step) => step.type === "context"));
  const dir = typeof context.dir === "string" ? context.dir : await context.dir(copies);
  const files = await prepareBuild({ ...plan, stages }, { ...context, dir });
  for (const note of [...plan.notes, ...files.notes]) print(`note: ${note}`);
  await sendUploads(io, client, files.uploads, false);

  const body = complete({
    as_image: true,
    stages: files.stages,
    cpu: size.cpus,
    memory: size.memory,
    // Other builds run no program, and so need no rules.
    ...(files.stages.some(({ steps }) => steps.some(({ type }) => type === "run")) && {
      ...stepOptions,
      // A client can only close the network, which is within every policy.
      step_network: stepOptions?.step_network ?? toPolicyNetwork(policy),
      step_rules: toPolicyRules(policy),
    }),
    image_changes: plan.image_changes,
  });
  const { job_id: jobId } = await client
    .call("POST /v1/templates/build", { body })
    .catch((error: unknown) => {
      throw toDockerError(error, (path) => findLine(path, body));
    });
  const progress = new BuildProgress(files.stages, files.labels);
  let lastStep: BuildStep | undefined;
  const job = await followLog({ ...io, interrupted: call.signal }, client, {
    jobId,
    print(line) {
      if (line.step !== undefined) lastStep = files.stages[line.step.stage]?.steps[line.step.index];
      progress.read(line).forEach(print);
    },
  }).catch(async (error: unknown) => {
    await cancelBuild(client, jobId);
    throw error;
  });
  if (job.status === "FAILED")
    throw new DockerError(500, describeFailure(job.error_message, lastStep));
  await publishImage(engine, job.template_id, names);
  return job.template_id;
}
