/** Finds, converts and names images for the routes. */
import type { z } from "zod";
import {
  type ImageIdentity,
  type ImageInfo,
  type ImageTemplateRequest,
  type JobInfo,
  type PullRules,
  type RemoveImageOptions,
  type RemovedImage,
  isAppError,
  measureSharing,
  splitLocalImage,
  toDockerHealthCheck,
  toPartedImage,
} from "../../../domain/index.ts";
import { isSameName } from "../../../formats/oci/reference.ts";
import type { Client } from "../../api/client.ts";
import { requireReady } from "../../api/job-follow.ts";
import { watchJob } from "../../api/job-watch.ts";
import { awaitRegistry, findWait, type Wait } from "../../api/registry-wait.ts";
import { parsePlatform } from "../../sandboxes/platform.ts";
import { toPullRules } from "../../sandboxes/policy.ts";
import type { Engine } from "../engine.ts";
import { DockerError, ignoreErrors, toDockerError } from "../protocol/errors.ts";
import type { Exchange, Query } from "../protocol/exchange.ts";
import { parseFields } from "../protocol/field-names.ts";
import { fromDockerId, toImageId } from "../protocol/ids.ts";
import { toKeys } from "../options/sandbox-request.ts";
import { toRepository } from "../../../formats/oci/reference-pattern.ts";

export const shortName = (reference: string): string =>
  reference.replace(/^docker\.io\/(library\/)?/, "");

export const findPlatform = (call: Query): string | undefined =>
  call.text("platform") === "" ? undefined : parsePlatform(call.text("platform"));

/** Returns a header that has JSON in base64. */
export const readJsonHeader = <T>(call: Exchange, name: string, schema: z.ZodType<T>): T =>
  parseFields(
    schema,
    Buffer.from(String(call.request.headers[name] ?? ""), "base64").toString(),
    `the header ${name}`,
  );

export const listImages = async (client: Client, name?: string): Promise<ImageInfo[]> =>
  (await client.call("GET /v1/images", { query: { name } })).items;

/** Returns docker's `SharedSize` by the id of each image's template, and its `LayersSize`. */
export function measureImages(images: readonly ImageInfo[]) {
  const { sharedBytes, totalBytes } = measureSharing(
    images.map(({ template_id, rootfs_digest: digest = template_id, size_bytes, parts }) =>
      toPartedImage({ digest, data_bytes: size_bytes, parts }),
    ),
  );
  const shared = new Map(images.map(({ template_id }, at) => [template_id, sharedBytes[at]]));
  return { shared, totalBytes };
}

/** A loaded image has the id and the layers of its archive. Any other image is one layer. */
export const getIdentity = ({ identity, template_id, rootfs_digest }: ImageInfo): ImageIdentity =>
  identity ?? { id: toImageId(template_id), layers: rootfs_digest ? [rootfs_digest] : [] };

/** @param text a name, an id, or the beginning of an id */
export async function findImage(client: Client, text: string): Promise<ImageInfo | undefined> {
  const bare = text.replace(/^sha256:/, "");
  const named = await listImages(client, fromDockerId("tpl", bare)).catch(
    ignoreErrors("image_not_found", "invalid_image_reference"),
  );
  if (named?.[0] !== undefined || !/^[0-9a-f]{1,64}$/.test(bare)) return named?.[0];
  const found = (await listImages(client)).filter((image) =>
    getIdentity(image).id.startsWith(`sha256:${bare}`),
  );
  if (new Set(found.map((image) => getIdentity(image).id)).size > 1)
    throw new DockerError(400, `multiple IDs found with provided prefix: ${bare}`);
  return found[0];
}

export async function getImage(client: Client, text: string): Promise<ImageInfo> {
  const image = await findImage(client, text);
  if (image === undefined) throw new DockerError(404, `No such image: ${text}`);
  return image;
}

/** Adds the default tag, as docker's events do. */
export const toFullName = ({ names }: ImageInfo, text: string): string =>
  shortName(names.find((name) => isSameName(name, text)) ?? text);

/** Gives the template of an ended job its names. */
export async function publishImage(
  { client, events }: Engine,
  templateId: string,
  names: readonly string[],
): Promise<ImageInfo> {
  for (const name of names)
    await client.call("PUT /v1/images", { body: { name, image: templateId } });
  const image = await getImage(client, templateId);
  for (const name of names) events.publishImage("tag", image, toFullName(image, name));
  return image;
}

export interface PullProgress {
  /** Is called only if the image needs a conversion. */
  readonly onJob?: (job: JobInfo) => void;
  readonly onWait?: (wait: Wait) => void;
}

export async function convertImage(
  engine: Engine,
  call: Query,
  request: ImageTemplateRequest,
  { onJob = () => undefined, onWait = () => undefined }: PullProgress = {},
): Promise<ImageInfo> {
  const { io, client } = engine;
  const { signal } = call;
  const body = { pull: "always", ...request, platform: findPlatform(call) } as const;
  const { template_id, job_id } = await awaitRegistry(
    { clock: io.clock, signal, onWait },
    (options) => client.call("POST /v1/images/template", { body, ...options }),
  );
  const handlers = {
    onJob(job: JobInfo) {
      const wait = findWait(job);
      if (wait === undefined) onJob(job);
      else onWait(wait);
    },
  };
  if (job_id !== undefined)
    requireReady(await watchJob(client, io, job_id, handlers, { signal, intervalMs: 1_000 }));
  return getImage(client, template_id);
}

/** A booted template has a second template for containers, which keeps the image's id. */
export async function getContainerImage(
  engine: Engine,
  call: Query,
  text: string,
): Promise<ImageInfo> {
  const image = await getImage(engine.client, text);
  if (!image.is_booted) return image;
  const idle = await convertImage(engine, call, { image: image.names[0] ?? text, pull: "never" });
  return { ...idle, identity: getIdentity(image) };
}

/** Without rules for containers, docker's client pulls as the user would. */
export const findPullRules = ({ policy }: Engine): PullRules | undefined =>
  (policy.allowOut ?? policy.rules) && toPullRules(policy);

/** For a name from docker's client or a Dockerfile, to which dockerd opens no path either. */
export function toRegistryRequest(engine: Engine, image: string) {
  if (splitLocalImage(image.trim()) === undefined)
    return { image, pull_rules: findPullRules(engine) };
  const advice = "load the image with `docker load`, and use its name";
  throw new DockerError(400, `${image} is a path of the daemon's host: ${advice}`);
}

export async function pullImage(
  engine: Engine,
  call: Query,
  image: string,
  login: object,
  progress?: PullProgress,
): Promise<ImageInfo> {
  const request = { ...toRegistryRequest(engine, image), ...login };
  return convertImage(engine, call, request, progress).catch(async (error: unknown) => {
    // Many clients pull before each run, also where the role or the rules allow no such request.
    const isRefused =
      (isAppError(error, "address_not_allowed") && request.pull_rules !== undefined) ||
      (isAppError(error, "forbidden") && error.meta["role_needed"] === "write");
    const known = isRefused ? await findImage(engine.client, image) : undefined;
    if (known === undefined) throw error;
    return known;
  });
}

/** After the head of the response, clients expect an error as its last line. */
export async function withErrorLine(call: Exchange, work: () => Promise<void>): Promise<void> {
  await work().catch((error: unknown) => {
    if (!call.hasResponded) throw error;
    const { message } = toDockerError(error);
    return call.line({ errorDetail: { message }, error: message });
  });
}

export function joinName(repository: string, tag: string): string {
  if (tag === "") return repository;
  return toRepository(repository) + (tag.includes(":") ? "@" : ":") + tag;
}

export const listTags = ({ names }: ImageInfo): string[] =>
  names.filter((name) => !name.includes("@")).map(shortName);

export const toDockerConfig = (config: ImageInfo["config"]) => ({
  Entrypoint: config.entrypoint,
  Cmd: config.cmd,
  Env: config.env,
  User: config.user,
  WorkingDir: config.working_dir,
  Labels: config.labels,
  ExposedPorts: toKeys(config.exposed_ports),
  Volumes: toKeys(config.volumes),
  StopSignal: config.stop_signal,
  Shell: config.shell,
  OnBuild: config.on_build,
  Healthcheck: config.health_check && toDockerHealthCheck(config.health_check),
});

export function publishRemoval(
  { events }: Engine,
  image: ImageInfo,
  { untagged, deleted }: RemovedImage,
): void {
  untagged.forEach(() => events.publishImage("untag", image));
  if (deleted !== undefined) events.publishImage("delete", image);
}

/** @param name one of its names, or its template's id */
export async function removeImage(engine: Engine, name: string, options: RemoveImageOptions) {
  const { client } = engine;
  const [image] = await listImages(client, name);
  const { untagged, deleted } = await client.call("DELETE /v1/images", {
    query: { name, ...options },
  });
  if (image !== undefined) publishRemoval(engine, image, { untagged, deleted });
  return [
    ...untagged.map((name) => ({ Untagged: shortName(name) })),
    ...(deleted === undefined ? [] : [{ Deleted: image?.identity?.id ?? toImageId(deleted) }]),
  ];
}
