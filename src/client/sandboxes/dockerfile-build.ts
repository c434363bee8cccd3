/** Makes the request and the uploads of a template's build from a folder with a Dockerfile. */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import {
  AppError,
  decodeText,
  errorText,
  keepsLoginRegistry,
  parseSecretUse,
  BUILD_LIMITS,
} from "../../domain/core.ts";
import type {
  BuildStage,
  BuildStep,
  BuildTemplateRequest,
  ImageInspection,
} from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import {
  type NodeArchitectures,
  OWN_ARCHITECTURE,
  fetchArchitectures,
} from "../api/node-architectures.ts";
import { awaitRegistry, createWaitPrinter } from "../api/registry-wait.ts";
import {
  inspectParentImages,
  pinnedDigests,
  withLocalParents,
  type ParentImageDeps,
} from "../dockerfile/parent-images.ts";
import type { BuildPlan } from "../dockerfile/plan.ts";
import { prepareBuild, type PreparedBuild } from "../dockerfile/prepare.ts";
import { dependsOnPlatform, translateDockerfile } from "../dockerfile/translate.ts";
import { registryPassword } from "./image-source.ts";
import { HOST_NETWORK_NOTE, type StepFlags, toStepOptions } from "./step-options.ts";
import { readBuildFile } from "../dockerfile/build-files.ts";

/** Named as the flags of `build`. */
export interface BuildSettings extends StepFlags {
  readonly file?: string;
  readonly name?: string;
  readonly tag?: string[];
  readonly buildArg?: string[];
  readonly secret?: string[];
  /** Says how to allow a withheld secret, for a client without these flags. */
  readonly adviseSecret?: (name: string) => string;
  /** The template gets none of its parent's network rules. */
  readonly open?: true;
  readonly target?: string;
  readonly platform?: string;
  readonly cache: boolean;
  readonly cpu?: number;
  readonly memory?: number;
  readonly writableLayerSize?: string;
  readonly expose?: number[];
  readonly probe?: number | boolean;
  readonly idle?: boolean;
  readonly start?: string;
  readonly ready?: string;
  readonly node?: string[];
  readonly registryUsername?: string;
  readonly registryPasswordStdin?: boolean;
  readonly registryPasswordFile?: string;
  readonly check?: boolean;
  readonly quiet?: boolean;
}

/** @throws AppError invalid_request with everything that is wrong, by line; errors of images */
export async function planDockerfileBuild(
  io: CliIo,
  withClient: <T>(use: (client: Client) => Promise<T>) => Promise<T>,
  dir: string,
  flags: BuildSettings,
) {
  const onWait = flags.quiet === true ? () => undefined : createWaitPrinter(io);
  const waiting = { clock: io.clock, signal: io.interrupted, onWait };
  const inspect: ParentImageDeps["inspect"] = (body) =>
    withClient((client) =>
      awaitRegistry(waiting, (options) =>
        client.call("POST /v1/images/inspect", { body, query: { as_parent: true }, ...options }),
      ),
    );
  const dockerfile = await readDockerfile(io, dir, flags);
  const { platform } = flags;
  // A check needs no daemon. For a build, a later request reports what is wrong with the daemon.
  const architectures = platform
    ? { preferred: [platform], all: [platform] }
    : await withClient(fetchArchitectures).catch(() => OWN_ARCHITECTURE);
  const isChosen = platform !== undefined || architectures.all.length > 1;
  const [prepared, ...others] = await readForEach(io, architectures, (architecture) =>
    readBuild(io, dir, flags, { ...dockerfile, architecture }, (image) =>
      inspect(isChosen ? { ...image, platform: architecture } : image),
    ),
  );
  printNotes(io, flags, prepared);
  const isFixed = platform !== undefined || others.length > 0 || dependsOnPlatform(dockerfile.text);
  const variants = others.map(
    ({ architecture, files, plan }) =>
      [
        architecture,
        { stages: withSecrets(files.stages, flags.secret), image_changes: plan.image_changes },
      ] as const,
  );
  const body = {
    ...buildRequest(io, flags, prepared),
    ...([prepared, ...others].every(({ keepsLogin }) => keepsLogin) && dockerfile.login),
    ...(isFixed && { platform: prepared.architecture }),
    ...(others.length > 0 && { variants: Object.fromEntries(variants) }),
  };
  const uploads = new Map([prepared, ...others].flatMap((build) => [...build.files.uploads]));
  return { body, files: prepared.files, uploads };
}

interface ReadBuild {
  readonly architecture: string;
  readonly plan: BuildPlan;
  readonly files: PreparedBuild;
  readonly parents: ReadonlyMap<string, ImageInspection>;
  readonly keepsLogin: boolean;
}

/** Names of the Dockerfile that docker and buildah look for, in this order. */
const FILE_NAMES = ["Dockerfile", "dockerfile", "Containerfile"] as const;

async function readLogin(io: CliIo, flags: BuildSettings): Promise<ParentImageDeps["login"]> {
  const registry_password = await registryPassword(io, flags);
  const { registryUsername: registry_username } = flags;
  return registry_username === undefined ? {} : { registry_username, registry_password };
}

/**
 * Translates the Dockerfile for each preferred architecture, or else for an emulated one.
 * @throws the first error, if the Dockerfile suits no architecture
 */
async function readForEach(
  io: CliIo,
  { preferred, all }: NodeArchitectures,
  read: (architecture: string) => Promise<ReadBuild>,
): Promise<[ReadBuild, ...ReadBuild[]]> {
  const builds: ReadBuild[] = [];
  const errors = new Map<string, unknown>();
  for (const architecture of all) {
    if (builds.length > 0 && !preferred.includes(architecture)) break;
    await read(architecture).then(
      (build) => builds.push(build),
      (error: unknown) => errors.set(architecture, error),
    );
  }
  const [first, ...others] = builds;
  if (first === undefined) throw [...errors.values()][0];
  for (const [architecture, error] of errors)
    io.err(`warning: not built for ${architecture}: ${errorText(error)}\n`);
  return [first, ...others];
}

async function readDockerfile(io: CliIo, dir: string, flags: BuildSettings) {
  const isTyped = flags.file === "-";
  if (dir === "-") {
    const advice = "-f - reads the Dockerfile from standard input, and a folder has its files";
    throw new AppError("invalid_request", `- is no folder: ${advice}`);
  }
  if (isTyped && flags.registryPasswordStdin === true) {
    const advice = "give the password with --registry-password-file";
    throw new AppError("invalid_request", `standard input has the Dockerfile: ${advice}`);
  }
  const found = FILE_NAMES.find((fileName) => existsSync(join(dir, fileName))) ?? FILE_NAMES[0];
  const path = flags.file ?? join(dir, found);
  const name = "the file";
  const text = isTyped
    ? decodeText(Buffer.from(await io.readStdin(BUILD_LIMITS.fileBytes)), "standard input")
    : await readBuildFile(path, name);
  const file = isTyped ? "Dockerfile" : (flags.file ?? found);
  return {
    text,
    file,
    dockerfile: isTyped ? undefined : resolve(path),
    login: await readLogin(io, flags),
  };
}

/** @throws AppError invalid_request with everything that is wrong, by line; errors of images */
async function readBuild(
  io: CliIo,
  dir: string,
  flags: BuildSettings,
  {
    text,
    file,
    dockerfile,
    login,
    architecture,
  }: Awaited<ReturnType<typeof readDockerfile>> & { architecture: string },
  inspect: ParentImageDeps["inspect"],
): Promise<ReadBuild> {
  const options = {
    file,
    target: flags.target,
    buildArgs: buildArguments(io, flags.buildArg),
    architecture,
    // The Dockerfile may be somebody else's, so it must not choose among the stored secrets.
    secretChoice: {
      allows: (name: string) => namesSecret(flags, name),
      advise: flags.adviseSecret ?? ((name: string) => `give --secret ${name} to allow it`),
    },
  };
  // A check also works without a daemon, or before the parent image is pushed.
  const warn = (problem: string) => io.err(`warning: ${problem}\n`);
  const onUnknown = flags.check === true ? warn : undefined;
  const parents = await inspectParentImages(text, options, { dir, login, inspect, onUnknown });
  const written = translateDockerfile(text, { ...options, parents });
  const plan = withLocalParents(written, parents);
  const keepsLogin = keepsLoginRegistry(written.stages, plan.stages);

  const files = await prepareBuild(plan, { dir, dockerfile, file });
  return { architecture, plan, files, parents, keepsLogin };
}

function printNotes(
  io: CliIo,
  { quiet, network }: BuildSettings,
  { plan, files }: ReadBuild,
): void {
  if (quiet === true) return;
  if (network === "host") io.err(`note: ${HOST_NETWORK_NOTE}\n`);
  for (const note of [...plan.notes, ...files.notes]) io.err(`note: ${note}\n`);
  for (const hint of files.hints) io.err(`hint: ${hint}\n`);
}

/** As in docker, `--secret id=NAME` is only for the steps that mount the secret. */
const findMountId = (text: string): string | undefined => /^id=([^,]+)$/.exec(text)?.[1];

const namesSecret = ({ secret = [] }: BuildSettings, name: string): boolean =>
  secret.some(
    (text) => (findMountId(text) ?? parseSecretUse(text).name).toLowerCase() === name.toLowerCase(),
  );

function buildArguments(io: CliIo, given: readonly string[] = []): Map<string, string> {
  return new Map(
    given.flatMap((text): [string, string][] => {
      const at = text.indexOf("=");
      if (at === 0) throw new AppError("invalid_request", `--build-arg ${text} has no name`);
      const value = at < 0 ? io.env[text] : text.slice(at + 1);
      return value === undefined ? [] : [[at < 0 ? text : text.slice(0, at), value]];
    }),
  );
}

function withSecrets(stages: BuildStage[], named: readonly string[] = []): BuildStage[] {
  const given = named.filter((text) => findMountId(text) === undefined);
  if (given.length === 0) return stages;
  if (given.some((text) => /^(id|type)=/.test(text)))
    throw new AppError(
      "invalid_request",
      "--secret takes NAME[=VARIABLE] or id=NAME of `templatecenter secret create`",
    );
  const add = (step: BuildStep) =>
    step.type === "run"
      ? { ...step, secrets: [...given.map(parseSecretUse), ...(step.secrets ?? [])] }
      : step;
  return stages.map((stage) => ({ ...stage, steps: stage.steps.map(add) }));
}

const MAX_PORTS = 64;

function buildRequest(
  io: CliIo,
  flags: BuildSettings,
  { plan, files, parents }: ReadBuild,
): BuildTemplateRequest {
  const ports = new Set([...(flags.expose ?? []), ...(plan.image_changes.exposed_ports ?? [])]);
  const start = chooseStart(io, flags, plan);
  const probe = chooseProbe(flags, plan, start);
  if (probe !== undefined && probe === plan.probe && flags.quiet !== true) {
    const what = `port ${probe.port}${probe.path ?? ""} must respond`;
    const { probeAt: at = "" } = plan;
    io.err(`note: ${at}: HEALTHCHECK is the readiness probe: ${what}; --no-probe leaves it out\n`);
  }
  return {
    display_name: flags.name,
    tags: flags.tag,
    stages: withSecrets(files.stages, flags.secret),
    image_digests: pinnedDigests(
      parents,
      files.stages.map(({ image }) => image),
    ),
    image_changes: plan.image_changes,
    start,
    probe,
    force: flags.cache ? undefined : true,
    writable_layer_size: flags.writableLayerSize,
    cpu: flags.cpu === undefined ? undefined : `${flags.cpu}m`,
    memory: flags.memory === undefined ? undefined : `${flags.memory}Mi`,
    exposed_ports: ports.size === 0 ? undefined : [...ports].slice(0, MAX_PORTS),
    distribution_scope: flags.node,
    cube_network_config: flags.open && { replace: true },
    ...toStepOptions(flags),
  };
}

/** Undefined where the image's own command is the main process. */
function chooseStart(
  io: CliIo,
  { idle, start: command, ready, quiet }: BuildSettings,
  plan: BuildPlan,
): BuildTemplateRequest["start"] {
  const isRequested = idle === true || command !== undefined || ready !== undefined;
  if (!isRequested && !plan.idles) return undefined;
  if (!isRequested && quiet !== true) {
    const { entrypoint = [], cmd = [] } = plan.image_changes;
    const isEmpty = entrypoint.length + cmd.length === 0;
    const why = isEmpty ? "the image has no command" : "the image's command is a prompt";
    io.err(`note: ${why}, so sandboxes idle\n`);
  }
  return { command, ready };
}

function chooseProbe(
  { probe, expose = [] }: BuildSettings,
  plan: BuildPlan,
  start: BuildTemplateRequest["start"],
): BuildPlan["probe"] {
  if (probe === false) return undefined;
  if (typeof probe === "number") return { port: probe };
  // No server responds in a guest that only idles.
  if (start !== undefined && start.command === undefined) return undefined;
  const [first] = expose;
  return plan.probe ?? (first === undefined ? undefined : { port: first });
}
