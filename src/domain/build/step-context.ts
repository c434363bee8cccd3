/** Settings that the steps of a build have made so far, and how later steps see them. Pure. */
import { withoutUndefined } from "../base/fields.ts";
import { absolutePath } from "../base/paths.ts";
import type { BuildStep, BuildTemplateRequest } from "./build-steps.ts";
import { DEFAULT_VARIABLES, expandVariables, tooMuchToExpand, variablesProblem } from "./expand.ts";
import type { ImageConfig } from "../image/image-ports.ts";
import { AppError } from "../base/errors.ts";
import { BUILD_LIMITS } from "../base/input-limits.ts";

type Values = ReadonlyMap<string, string>;

export interface StepContext {
  /** Environment of later steps, and of the template's sandboxes. */
  readonly env: Values;
  /** Variables that only later steps see, not the sandboxes. */
  readonly args: Values;
  /** Blank for root. */
  readonly user: string;
  readonly workingDir: string;
}

export const initialStepContext = ({ env, user, working_dir }: ImageConfig): StepContext => ({
  env: new Map(
    env.map((pair): [string, string] => {
      const at = pair.indexOf("=");
      return at < 0 ? [pair, ""] : [pair.slice(0, at), pair.slice(at + 1)];
    }),
  ),
  args: new Map(),
  user,
  workingDir: working_dir || "/",
});

/** Replaces the variables that a step sees. @throws AppError invalid_request */
export const expandText = (
  text: string,
  { env, args }: Pick<StepContext, "env" | "args">,
  onSpend?: (steps: number) => void,
) =>
  expandVariables(
    text,
    (name) => env.get(name) ?? args.get(name) ?? DEFAULT_VARIABLES.get(name),
    onSpend,
  );

function withValues(
  context: StepContext,
  before: Values,
  values: readonly (readonly [string, string])[],
): Values {
  let spent = 0;
  const spend = (steps: number): void => {
    spent += steps;
    if (spent > BUILD_LIMITS.wordExpansion)
      throw new AppError(
        "invalid_request",
        `the step ${tooMuchToExpand(BUILD_LIMITS.wordExpansion)}`,
      );
  };
  // All values of one step see the variables as they were before it.
  const added = values.map(([name, value]) => [name, expandText(value, context, spend)] as const);
  const all = new Map([...before, ...added]);
  const problem = variablesProblem(all, added);
  if (problem !== undefined) throw new AppError("invalid_request", problem);
  return all;
}

/** Returns the context of the next step. */
export function afterStep(context: StepContext, step: BuildStep): StepContext {
  switch (step.type) {
    case "env":
      return { ...context, env: withValues(context, context.env, step.values) };
    case "arguments":
      return { ...context, args: withValues(context, context.args, step.values) };
    case "workdir": {
      const path = expandText(step.path, context);
      return { ...context, workingDir: absolutePath(context.workingDir, path) };
    }
    case "user":
      return { ...context, user: expandText(step.name, context) };
    default:
      return context;
  }
}

/** Reports whether the step changes files, and not only settings. */
export const changesFiles = (step: BuildStep): boolean =>
  ["run", "copy", "workdir"].includes(step.type) || (step.type === "user" && step.create === true);

/** The environment of a program that a step runs, as `NAME=value`. */
export const stepEnvironment = ({ env, args }: StepContext): string[] =>
  [...args, ...env].map(([name, value]) => `${name}=${value}`);

/**
 * Returns the configuration of the image that the steps have made. Its sandboxes idle if something
 * is started beside their main process.
 */
export function builtConfig(
  parent: ImageConfig,
  context: StepContext,
  { image_changes: changes = {}, start }: Pick<BuildTemplateRequest, "image_changes" | "start">,
): ImageConfig {
  const { entrypoint, cmd, exposed_ports: ports = [], labels } = changes;
  const { start: inherited, health_check, on_build: _triggered, ...rest } = parent;
  const extras = withoutUndefined({
    health_check:
      changes.health_check === undefined ? health_check : (changes.health_check ?? undefined),
    volumes: changes.volumes && [...new Set([...(parent.volumes ?? []), ...changes.volumes])],
    stop_signal: changes.stop_signal,
    shell: changes.shell,
    on_build: changes.on_build,
  });
  const isChanged = entrypoint !== undefined || cmd !== undefined;
  // An image's arguments belong to its own entrypoint.
  const command = {
    entrypoint: entrypoint ?? parent.entrypoint,
    cmd: cmd ?? (entrypoint === undefined ? parent.cmd : []),
  };
  const kept = isChanged || inherited === undefined ? command : { start: inherited, ...command };
  return {
    ...rest,
    ...extras,
    env: [...context.env].map(([name, value]) => `${name}=${value}`),
    user: context.user,
    working_dir: context.workingDir,
    exposed_ports: [
      ...new Set([
        ...parent.exposed_ports,
        ...ports.map((port) => `${port}/tcp`),
        ...(changes.exposed_udp_ports ?? []).map((port) => `${port}/udp`),
      ]),
    ],
    labels: { ...parent.labels, ...labels },
    ...(start === undefined ? kept : { entrypoint: [], cmd: [], start: { ...start } }),
  };
}
