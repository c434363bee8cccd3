/** Routes that pull, load, list, name and remove images. */
import { type ImageInfo, type JobInfo, labelFilter } from "../../../domain/index.ts";
import { isSameName } from "../../../formats/oci/reference.ts";
import { createWaitNotice } from "../../api/registry-wait.ts";
import { importImage } from "./commit-routes.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { replaceError } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";
import { compileFilters, isTrue, readFilters } from "../protocol/filters.ts";
import { toDockerId } from "../protocol/ids.ts";
import { loadImages } from "../images/image-load.ts";
import {
  getIdentity,
  getImage,
  joinName,
  listImages,
  listTags,
  measureImages,
  publishImage,
  pullImage,
  readJsonHeader,
  removeImage,
  shortName,
  toDockerConfig,
  toFullName,
  toRegistryRequest,
  withErrorLine,
} from "../images/images.ts";
import { checkLogin, loginSchema } from "../images/logins.ts";
import { withScratchFolder } from "../scratch-folder.ts";
import {
  type ReferencePattern,
  parseReferencePattern,
} from "../../../formats/oci/reference-pattern.ts";

const describe = (image: ImageInfo) => ({
  Id: getIdentity(image).id,
  RepoTags: listTags(image),
  RepoDigests: image.source === undefined ? [] : [shortName(image.source)],
  Size: image.size_bytes,
  VirtualSize: image.size_bytes,
});

export const summarizeImage = (image: ImageInfo, SharedSize = -1) => ({
  ...describe(image),
  ParentId: image.parent ?? "",
  Created: Math.floor(Date.parse(image.created_at) / 1_000),
  Labels: image.config.labels,
  SharedSize,
  Containers: -1,
});

/** As docker does, a list with patterns shows only the names that match. */
function withMatchingNames(image: ImageInfo, patterns: readonly ReferencePattern[]): ImageInfo[] {
  if (patterns.length === 0) return [image];
  const isWanted = (name = "") => patterns.some((matches) => matches(name));
  const names = image.names.filter((name) => isWanted(name));
  const source = isWanted(image.source) ? image.source : undefined;
  return names.length > 0 || source !== undefined ? [{ ...image, names, source }] : [];
}

async function pull(engine: Engine, call: Exchange): Promise<void> {
  if (call.text("fromImage") === "")
    return withScratchFolder(engine, (dir) => importImage(engine, call, dir));
  const name = joinName(call.text("fromImage"), call.text("tag"));
  const report = (line: object) => {
    if (!call.hasResponded) call.begin();
    return call.line(line);
  };
  let outcome = "Image is up to date";
  const onJob = (job: JobInfo) => {
    outcome = "Downloaded newer image";
    const progressDetail = { current: job.pull_downloaded_bytes, total: job.pull_total_bytes };
    const id = toDockerId(job.template_id).slice(0, 12);
    void report({ status: "Downloading", id, progressDetail });
  };
  const image = await pullImage(
    engine,
    call,
    name,
    readJsonHeader(call, "x-registry-auth", loginSchema),
    { onJob, onWait: createWaitNotice(engine.io.clock, (status) => void report({ status })) },
  ).catch(
    replaceError(
      "image_not_found",
      404,
      `manifest for ${shortName(name)} not found: No such image`,
    ),
  );
  engine.events.publishPull(image, toFullName(image, name));
  if (image.source !== undefined)
    await report({ status: `Digest: ${image.source.replace(/.*@/, "")}` });
  await report({ status: `Status: ${outcome} for ${shortName(name)}` });
}

/** Makes the filter `before` or `since`. */
async function compareAge(client: Engine["client"], names: readonly string[] = [], sign: 1 | -1) {
  const others = await Promise.all(names.map((name) => getImage(client, name)));
  return ({ created_at }: ImageInfo) =>
    others.every((other) => sign * (Date.parse(created_at) - Date.parse(other.created_at)) > 0);
}

export const imageRoutes: EngineRoutes = {
  "POST /images/create": (engine, call) => withErrorLine(call, () => pull(engine, call)),
  "POST /images/load": (engine, call) =>
    withErrorLine(call, () => withScratchFolder(engine, (dir) => loadImages(engine, call, dir))),
  async "GET /images/json"({ client }, call) {
    const fits = compileFilters<ImageInfo>(call, {
      reference: () => true,
      before: await compareAge(client, readFilters(call)["before"], -1),
      since: await compareAge(client, readFilters(call)["since"], 1),
      label: ({ config }, value) => labelFilter(value)(config.labels),
      dangling: ({ names }, value) => (names.length === 0) === isTrue(value),
    });
    const patterns = (readFilters(call)["reference"] ?? []).map(parseReferencePattern);
    const all = await listImages(client);
    const shared = call.flag("shared-size") ? measureImages(all).shared : undefined;
    return all
      .filter(fits)
      .flatMap((image) => withMatchingNames(image, patterns))
      .map((image) => summarizeImage(image, shared?.get(image.template_id)));
  },
  async "GET /images/*/json"({ client }, _call, name) {
    const image = await getImage(client, name);
    const { config } = image;
    return {
      ...describe(image),
      Parent: image.parent ?? "",
      Created: image.created_at,
      Architecture: config.architecture,
      Os: config.os,
      Config: toDockerConfig(config),
      RootFS: { Type: "layers", Layers: getIdentity(image).layers },
    };
  },
  /** An image is one file system here, without layers. */
  async "GET /images/*/history"({ client }, _call, name) {
    const image = await getImage(client, name);
    const { Id, RepoTags: Tags, Size } = describe(image);
    return [
      {
        Id,
        Tags,
        Size,
        Created: Math.floor(Date.parse(image.created_at) / 1_000),
        CreatedBy: "",
        Comment: "",
      },
    ];
  },
  "POST /auth": checkLogin,
  async "GET /distribution/*/json"(engine, call, image) {
    const body = {
      ...toRegistryRequest(engine, image),
      ...readJsonHeader(call, "x-registry-auth", loginSchema),
    };
    const { digest, architecture } = await engine.client.call("POST /v1/images/inspect", { body });
    // The node reads only the first platform that the cluster runs.
    return { Descriptor: { digest }, Platforms: [{ architecture, os: "linux" }] };
  },
  async "POST /images/*/tag"(engine, call, name) {
    await publishImage(engine, (await getImage(engine.client, name)).template_id, [
      joinName(call.text("repo"), call.text("tag")),
    ]);
    call.send(201);
  },
  async "DELETE /images/*"(engine, call, text) {
    const { template_id, names } = await getImage(engine.client, text);
    const name = names.find((name) => isSameName(name, text)) ?? template_id;
    const conflict = (why: string) =>
      `conflict: unable to delete ${text} (must be forced) - image is ${why}`;
    return removeImage(engine, name, { force: call.flag("force") })
      .catch(replaceError("template_in_use", 409, conflict("being used by a container")))
      .catch(replaceError("name_ambiguous", 409, conflict("referenced in multiple repositories")));
  },
};
