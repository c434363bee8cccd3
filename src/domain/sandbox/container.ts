/** Turns an image and its options into a start request, for `run`, docker-api, MCP and the page. */
import { AppError } from "../base/errors.ts";
import { absolutePath } from "../base/paths.ts";
import { fromDockerHealthCheck } from "../guest/commands/docker-health.ts";
import type { DockerHealthCheck } from "../guest/commands/health-check.ts";
import type { MainRequest } from "../guest/commands/main-command.ts";
import { findSignalNumber } from "../guest/commands/signal-names.ts";
import type { ImageExtras } from "../image/image-inspection.ts";
import type { ImageTemplate } from "../template/image-template.ts";
import { type ContainerVolume, toVolumeFields } from "./container-volumes.ts";
import type { RunSandboxRequest } from "./sandbox-requests.ts";

export type ContainerImage = Omit<ImageTemplate, "template_id" | "job_id"> & ImageExtras;

export interface ContainerOptions extends Pick<RunSandboxRequest, "cpus" | "memory" | "ports"> {
  /** Replaces the image's entrypoint, and unless it is empty, drops the image's command. */
  readonly entrypoint?: readonly string[];
  readonly args?: readonly string[];
  /** Runs if neither the options nor the image have a command. */
  readonly defaultCommand?: readonly string[];
  readonly process?: Omit<MainRequest, "command" | "stop_signal" | "health_check">;
  readonly stopSignal?: string;
  readonly healthCheck?: DockerHealthCheck;
  /** Applies the image's STOPSIGNAL. docker-api does, and `run` was released without. */
  readonly inheritsStopSignal?: boolean;
  /** Applies the image's HEALTHCHECK, with the same difference. */
  readonly inheritsHealthCheck?: boolean;
  /** Adds the image's exposed ports to `ports`. */
  readonly publishesAll?: boolean;
  readonly volumes?: readonly ContainerVolume[];
  /** Without this option, each VOLUME of the image is a folder of the sandbox's own disk. */
  readonly anonymousVolumes?: {
    /** Treated like further VOLUME instructions. */
    readonly paths: readonly string[];
    /** Paths of host folders and tmpfs mounts, which need no volume. */
    readonly mountedPaths: readonly string[];
    readonly describe: (path: string) => ContainerVolume;
  };
}

/** For an interactive run without any other command. */
export const SHELL_COMMAND = ["sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"];

/** The guest's kernel provides these folders. Images with systemd declare /sys/fs/cgroup. */
const KERNEL_FOLDER = /^\/(proc|sys|dev)(\/|$)/;

/** Images may name a VOLUME as `data` or `/data/`. */
const normalizePath = (path: string): string => absolutePath("/", path);

function listVolumes(image: ContainerImage | undefined, options: ContainerOptions) {
  const { volumes = [], anonymousVolumes } = options;
  if (anonymousVolumes === undefined) return volumes;
  const { paths, mountedPaths, describe } = anonymousVolumes;
  const taken = new Set([...volumes.map(({ path }) => path), ...mountedPaths].map(normalizePath));
  const declared = new Set([...paths, ...(image?.volumes ?? [])].map(normalizePath));
  const free = [...declared].filter((path) => !taken.has(path) && !KERNEL_FOLDER.test(path));
  return [...volumes, ...free.map((path) => describe(path))];
}

/** Combines the options about the command with the image's settings, by docker's rules. */
export function resolveContainerCommand(
  image: ContainerImage | undefined,
  options: ContainerOptions,
) {
  const { entrypoint, args = [], inheritsStopSignal, inheritsHealthCheck } = options;
  return {
    entrypoint: entrypoint?.join() === "" ? [] : [...(entrypoint ?? image?.entrypoint ?? [])],
    args: args.length > 0 || entrypoint?.length ? [...args] : (image?.cmd ?? []),
    stopSignal: options.stopSignal || (inheritsStopSignal ? image?.stop_signal : undefined),
    healthCheck: fromDockerHealthCheck(options.healthCheck, {
      shell: image?.shell,
      health_check: inheritsHealthCheck ? image?.health_check : undefined,
    }),
  };
}

function toMain(
  image: ContainerImage | undefined,
  options: ContainerOptions,
): MainRequest | undefined {
  const { entrypoint, args, stopSignal, healthCheck } = resolveContainerCommand(image, options);
  const command = [...entrypoint, ...args];
  if (command.length === 0) command.push(...(options.defaultCommand ?? []));
  if (command.length === 0) return undefined;
  const stop_signal = stopSignal ? findSignalNumber(stopSignal) : undefined;
  if (stopSignal && stop_signal === undefined)
    throw new AppError("invalid_request", `invalid stop signal: ${stopSignal}`);
  return { command, ...options.process, stop_signal, health_check: healthCheck };
}

function toPorts(image: ContainerImage | undefined, { ports, publishesAll }: ContainerOptions) {
  const exposed = (publishesAll ? (image?.exposed_ports ?? []) : [])
    .filter((port) => !ports?.some((chosen) => chosen.port === port))
    .map((port) => ({ port }));
  return exposed.length === 0 ? ports : [...(ports ?? []), ...exposed];
}

/**
 * Returns the fields of the request that depend on the image. `main` is absent without a command.
 * @param target has no image for a template that was named
 * @throws AppError invalid_request
 */
export function toContainerRequest(
  { templateId, image }: { readonly templateId: string; readonly image?: ContainerImage },
  options: ContainerOptions,
): RunSandboxRequest {
  return {
    template_id: templateId,
    ...(image !== undefined && { idle: true }),
    main: toMain(image, options),
    ports: toPorts(image, options),
    cpus: image?.has_size ? undefined : (options.cpus ?? image?.cpus),
    memory: image?.has_size ? undefined : (options.memory ?? image?.memory),
    ...toVolumeFields(listVolumes(image, options)),
  };
}
