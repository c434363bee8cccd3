/** Turns the `IMAGE|TEMPLATE` of `run` into a template, converting the image if necessary. */
import {
  AppError,
  isAppError,
  isBuiltinImage,
  isUnknownTemplate,
  splitLocalImage,
} from "../../domain/core.ts";
import type { ImageTemplate, PullRules } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import { followJob, requireReady } from "../api/job-follow.ts";
import { absoluteReference, registryPassword, withPathHint } from "./image-source.ts";
import { expandId } from "../api/id-prefix.ts";
import { awaitRegistry, createWaitPrinter } from "../api/registry-wait.ts";
import type { CliIo } from "../api/io.ts";
import { findImageId } from "../api/image-names.ts";

export interface RunTarget {
  readonly templateId: string;
  /** Absent for a template that was named. */
  readonly image?: ImageTemplate;
}

interface WantedImage {
  readonly flags: ImageFlags & { readonly quiet?: boolean };
  /** The size of the sandbox, as its request has it. */
  readonly size?: { readonly cpus?: string | number; readonly memory?: string };
  readonly rules?: PullRules | undefined;
}

/** Returns the fields of an image's request that the flags give. */
export async function readImageFlags(io: CliIo, flags: ImageFlags) {
  const { registryUsername: registry_username } = flags;
  const password = await registryPassword(io, flags);
  return {
    pull: flags.pull,
    platform: flags.platform,
    writable_layer_size: flags.writableLayerSize,
    ...(registry_username === undefined ? {} : { registry_username, registry_password: password }),
  };
}

/**
 * Resolves when the image's template is ready. Progress goes to standard error.
 * @throws AppError of the image's source, or of the conversion; `Interrupted`
 */
export async function prepareImage(
  io: CliIo,
  client: Client,
  reference: string,
  { flags, size, rules }: WantedImage,
): Promise<ImageTemplate> {
  const { quiet = false } = flags;
  const body = {
    image: absoluteReference(reference),
    ...(await readImageFlags(io, flags)),
    cpus: size?.cpus?.toString(),
    memory: size?.memory,
    pull_rules: rules,
  };
  const waiting = {
    clock: io.clock,
    signal: io.interrupted,
    onWait: quiet ? () => undefined : createWaitPrinter(io),
  };
  const image = await awaitRegistry(waiting, (options) =>
    client.call("POST /v1/images/template", { body, ...options }),
  ).catch((error: unknown) => {
    throw withPathHint(error, reference);
  });
  if (image.job_id === undefined) return image;
  const notice =
    image.is_pulled_again === true
      ? `pulling ${reference} again, because it was dropped for space or is damaged`
      : `converting ${reference}; later runs reuse its template`;
  if (!quiet) io.err(`${notice}\n`);
  requireReady(await followJob(io, client, image.job_id, { quiet, isAside: true }));
  return image;
}

/** A known image precedes a snapshot of its name. @throws AppError name_ambiguous */
async function findSnapshotId(client: Client, name: string): Promise<string | undefined> {
  const isImage =
    splitLocalImage(name) !== undefined || (await findImageId(client, name)) !== undefined;
  if (isImage || /^\.*$/.test(name)) return undefined;
  try {
    return (await client.call("GET /v1/snapshots/{id}", { params: { id: name } })).snapshot_id;
  } catch (error) {
    if (isAppError(error, "snapshot_not_found")) return undefined;
    throw error;
  }
}

/** @throws AppError as `prepareImage`; template_not_found for an id */
export async function findRunTarget(
  io: CliIo,
  client: Client,
  typed: string,
  wanted: WantedImage,
): Promise<RunTarget> {
  if (/^(tpl|snap)-[0-9a-f]+$/.test(typed)) {
    return { templateId: await expandId(client, "template", typed) };
  }
  const mayBeTemplate = splitLocalImage(typed) === undefined && /^[\w.:/-]+$/.test(typed);
  let hint: unknown = "list the templates: templatecenter images";
  try {
    const found = mayBeTemplate
      ? await client.call("GET /v1/templates/{id}", { params: { id: typed } })
      : undefined;
    // A pull or `docker tag` may have moved the tag of a build to an image.
    const isImage =
      found?.purpose === "image" && (await findImageId(client, typed)) === found.template_id;
    if (found !== undefined && !isImage) return { templateId: found.template_id };
  } catch (error) {
    if (!isUnknownTemplate(error)) throw error;
    hint = error.meta["hint"] ?? hint;
  }
  const snapshotId = await findSnapshotId(client, typed);
  if (snapshotId !== undefined) return { templateId: snapshotId };
  try {
    const image = await prepareImage(io, client, typed, wanted);
    return { templateId: image.template_id, image };
  } catch (error) {
    if (!isAppError(error) || !mayBeTemplate || isBuiltinImage(typed) || /[./]/.test(typed))
      throw error;
    const text = `there is no template ${typed}, and as an image: ${error.message}`;
    const meta = { hint, ...error.meta };
    throw new AppError(error.code, text, { meta });
  }
}

export interface ImageFlags {
  readonly entrypoint?: string;
  readonly publishAll?: boolean;
  readonly pull?: "missing" | "always" | "never";
  readonly platform?: string;
  readonly writableLayerSize?: string;
  readonly registryUsername?: string;
  readonly registryPassword?: string;
  readonly registryPasswordFile?: string;
}
