/** Decides what to do with each template of a CubeSandbox service. */
import { createHash } from "node:crypto";
import {
  AppError,
  errorText,
  isAppError,
  nameSchema,
  parseTemplateId,
} from "../../domain/index.ts";
import type { TemplateInfo } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { listAll } from "../../client/api/pages.ts";
import type { WantedFile } from "./download.ts";
import {
  readArtifact,
  toImageRequest,
  notesOn,
  readOldRequest,
  type OldRequest,
} from "./request.ts";
import type { CubeService, ListedTemplate, OldArtifact, OldTemplate } from "./service.ts";

/** Label of a template that could not keep its id. Its value is the old one. */
export const OLD_ID = "cubesandbox.template_id";

export interface Found {
  readonly old: OldTemplate;
  readonly request: OldRequest;
  readonly artifact: OldArtifact | undefined;
  /** The template's id in this cluster. */
  readonly templateId: string;
  readonly notes: readonly string[];
}

export type Plan =
  | { readonly do: "take"; readonly found: Found; readonly file: WantedFile }
  | { readonly do: "rebuild"; readonly found: Found }
  /** The template already exists in this cluster. */
  | { readonly do: "nothing"; readonly here: TemplateInfo }
  | { readonly do: "refuse"; readonly why: string };

export interface PlanDeps {
  readonly client: Client;
  readonly service: CubeService;
  readonly rebuild: boolean;
  readonly signal: AbortSignal;
}

/**
 * Chooses the templates that the user has named by id or name.
 * @throws AppError template_not_found
 */
export function chosen(
  all: readonly ListedTemplate[],
  names: readonly string[],
  service: string,
): ListedTemplate[] {
  const found = names.map((name) => {
    const template =
      all.find(({ template_id }) => template_id === name) ??
      all.find(({ display_name }) => display_name === name);
    if (template !== undefined) return template;
    throw new AppError("template_not_found", `${service} has no template ${JSON.stringify(name)}`, {
      meta: { hint: `list them: templatecenter import cubesandbox ${service}` },
    });
  });
  return [...new Set(found)];
}

/** Keeps the id where it is valid here, and otherwise derives one that is always the same. */
function idHere(id: string): string {
  try {
    return parseTemplateId(id) === id ? id : derivedId(id);
  } catch {
    return derivedId(id);
  }
}
const derivedId = (id: string): string =>
  `tpl-${createHash("sha256").update(`cubesandbox ${id}`).digest("hex").slice(0, 24)}`;

async function findHere(client: Client, id: string): Promise<TemplateInfo | undefined> {
  const known = await client
    .call("GET /v1/templates/{id}", { params: { id: idHere(id) } })
    .catch((error: unknown) => {
      if (isAppError(error, "template_not_found")) return undefined;
      throw error;
    });
  // A failed import without a record does not block another import.
  if (known !== undefined && !(known.status === "FAILED" && known.artifact_digest === "")) {
    return known;
  }
  const rebuilt = await listAll(client, "GET /v1/templates", {
    query: {
      label: `${OLD_ID}=${id}`,
    },
  });
  return rebuilt.find(({ status }) => status !== "FAILED");
}

const sourceImage = ({ old, artifact }: Pick<Found, "old" | "artifact">) => ({
  // The description ends with the digest, so it names the same image for ever.
  reference: artifact?.source_image_ref || old.image_info,
  digest: artifact?.source_image_digest ?? "",
});

export const toRebuildRequest = (found: Found) =>
  toImageRequest(
    found.request,
    sourceImage(found),
    readArtifact(found.request).writableLayerSize || (found.artifact?.writable_layer_size ?? ""),
  );

/** Plans to rebuild the template from its image if that is wanted and possible. */
export function planWithout(found: Found, why: string, { rebuild }: { rebuild: boolean }): Plan {
  const { reference } = sourceImage(found);
  if (reference === "") return { do: "refuse", why: `${why}; its image is not known either` };
  if (rebuild) return { do: "rebuild", found };
  return { do: "refuse", why: `${why}; --rebuild makes it again from ${reference}` };
}

/** @param isNamed the user has named this template, so it is tried even if it failed there */
export async function planFor(
  deps: PlanDeps,
  template: ListedTemplate,
  isNamed: boolean,
): Promise<Plan> {
  const { client, service } = deps;
  const { template_id: id, status } = template;
  if (id.startsWith("snap-")) {
    const why = "a sandbox's snapshot: its memory and disk exist only on its host there";
    return { do: "refuse", why };
  }
  const here = await findHere(client, id);
  if (here !== undefined) return { do: "nothing", here };
  if (status === "FAILED" && !isNamed) {
    const why = `FAILED there: ${template.last_error || "no reason"}; name it to take it anyway`;
    return { do: "refuse", why };
  }
  if (!["READY", "PARTIALLY_READY", "FAILED"].includes(status)) {
    return { do: "refuse", why: `${status || "without a status"} there: wait until it is READY` };
  }
  const old = await service.template(id);
  const request = readOldRequest(old.create_request);
  if (request === undefined)
    return { do: "refuse", why: "it has no create request that can be read" };
  if ((await service.operation(template.job_id)) === "COMMIT") {
    const why = "made from a sandbox, whose disk exists only on its host there";
    return { do: "refuse", why };
  }
  return planFile(deps, old, request);
}

async function planFile(deps: PlanDeps, old: OldTemplate, request: OldRequest): Promise<Plan> {
  const { service, signal } = deps;
  const named = readArtifact(request);
  const artifact = named.id === "" ? undefined : await service.artifact(named.id);
  const templateId = idHere(old.template_id);
  const found: Found = { old, request, artifact, templateId, notes: notesOn(request) };
  const file: WantedFile = {
    ...named,
    sha256: named.sha256 || (artifact?.ext4_sha256 ?? "").toLowerCase(),
    sizeBytes: named.sizeBytes || (artifact?.ext4_size_bytes ?? 0),
  };
  if (file.id === "") return planWithout(found, "it has no root filesystem", deps);
  if (!/^[0-9a-f]{64}$/.test(file.sha256) || file.sizeBytes === 0) {
    return planWithout(found, `size or sha256 of ${file.id} are not known`, deps);
  }
  try {
    const { body } = await service.download(file, 0, signal);
    await body[Symbol.asyncIterator]().return?.();
  } catch (error) {
    if (isAppError(error, "artifact_source_missing"))
      return planWithout(found, errorText(error), deps);
    if (isAppError(error)) throw error;
    // A connection that breaks is tried again by the download.
  }
  return { do: "take", found, file };
}

/**
 * Returns the name that the template gets here, with a note if that is not its own.
 * @param given names that this command has given to templates
 */
export async function nameHere(
  client: Client,
  name: string,
  given: ReadonlySet<string>,
): Promise<{ name: string; note: string }> {
  if (name === "") return { name, note: "" };
  if (!nameSchema.safeParse(name).success) {
    return { name: "", note: `the name ${name} is not valid here` };
  }
  const bearer = await client
    .call("GET /v1/templates/{id}", { params: { id: name } })
    .catch((error: unknown) => {
      if (isAppError(error, "template_not_found")) return undefined;
      throw error;
    });
  if (bearer === undefined && !given.has(name)) return { name, note: "" };
  return { name: "", note: `the name ${name} stays with ${bearer?.template_id ?? "a newer one"}` };
}
