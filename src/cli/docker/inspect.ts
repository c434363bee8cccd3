/** `inspect`: finds objects of any kind by id or name. */
import { AppError, isAppError } from "../../domain/core.ts";
import type { SandboxInfo, TemplateInfo } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { absoluteReference } from "../../client/sandboxes/image-source.ts";
import { expandId } from "../../client/api/id-prefix.ts";
import type { IdKind } from "../../client/api/id-search.ts";
import type { CliIo } from "../../client/api/io.ts";
import { json } from "../kit/table.ts";
import { listAll } from "../../client/api/pages.ts";
import { formatItems } from "../lists/format.ts";
import { namedFields, type ListView } from "../lists/print.ts";
import * as views from "../lists/views.ts";
import { findImageId } from "../../client/api/image-names.ts";

interface Kind {
  readonly fetch: (client: Client, id: string) => Promise<object>;
  readonly idKind?: IdKind;
  readonly view: (client: Client, item: never) => Promise<ListView<never>>;
}

const sandboxes: Kind = {
  fetch: (client, id) => client.call("GET /v1/sandboxes/{id}", { params: { id } }),
  idKind: "sandbox",
  view: async (client, sandbox: SandboxInfo) =>
    views.sandboxView(await views.fetchTemplates(client, [sandbox])),
};
const snapshots: Kind = {
  fetch: (client, id) => client.call("GET /v1/snapshots/{id}", { params: { id } }),
  idKind: "snapshot",
  view: async () => views.SNAPSHOT_VIEW,
};
const templates: Kind = {
  fetch: (client, id) => client.call("GET /v1/templates/{id}", { params: { id } }),
  idKind: "template",
  view: async () => views.templateView(),
};
/** In the order in which a name is looked up. */
const KINDS: readonly Kind[] = [
  sandboxes,
  templates,
  {
    fetch: (client, name) => client.call("GET /v1/volumes/{name}", { params: { name } }),
    view: async () => views.VOLUME_VIEW,
  },
  {
    fetch: (client, id) => client.call("GET /v1/jobs/{id}", { params: { id } }),
    idKind: "job",
    view: async () => views.JOB_VIEW,
  },
  {
    ...sandboxes,
    fetch: (client, id) =>
      client.call("GET /v1/sandboxes/{id}", { params: { id }, query: { all: true } }),
  },
];

/** Returns the image of that name, or else the newest template that was made from the image. */
async function findImage(client: Client, text: string): Promise<TemplateInfo | undefined> {
  const reference = absoluteReference(text);
  const id = await findImageId(client, reference);
  if (id !== undefined) return client.call("GET /v1/templates/{id}", { params: { id } });
  return (await listAll(client, "GET /v1/templates", { query: { kind: "template" } }))
    .filter(
      ({ image_info, status }) => status.endsWith("READY") && views.isImage(image_info, reference),
    )
    .sort((a, b) => Date.parse(b.created_at) - Date.parse(a.created_at))[0];
}

/** @throws AppError not_found, or the error that has kept a kind from being searched */
async function findObject(
  client: Client,
  text: string,
  onlyImages: boolean,
): Promise<{ kind: Kind; item: never }> {
  const kinds = onlyImages ? [templates] : KINDS;
  let failure: AppError | undefined;
  for (const expands of [false, true]) {
    for (const kind of text.startsWith("snap-") ? [snapshots] : kinds) {
      const { idKind } = kind;
      const id = expands && idKind !== undefined ? await expandId(client, idKind, text) : text;
      if (expands && id === text) continue;
      try {
        const item = await kind.fetch(client, id);
        return { kind, item: item as never };
      } catch (error) {
        // A node that is down must not hide templates.
        if (isAppError(error, "peer_unreachable")) failure ??= error;
        else if (!isAppError(error) || !error.code.endsWith("not_found")) throw error;
      }
    }
  }
  const image = await findImage(client, text);
  if (image !== undefined) return { kind: templates, item: image as never };
  const searched = onlyImages ? "image or template" : "sandbox, template, snapshot, volume or job";
  const what = `there is no ${searched} ${JSON.stringify(text)}`;
  throw failure ?? new AppError("not_found", what);
}

/** Prints an array, as docker does, also if only some of the objects were found. */
export async function inspect(
  io: CliIo,
  client: Client,
  texts: readonly string[],
  { format, onlyImages }: { readonly format?: string; readonly onlyImages: boolean },
): Promise<void> {
  const items: unknown[] = [];
  const missing: string[] = [];
  for (const text of texts) {
    try {
      const { kind, item } = await findObject(client, text, onlyImages);
      items.push(item);
      if (format === undefined) continue;
      io.out(formatItems(format, [item], namedFields(io, await kind.view(client, item))));
    } catch (error) {
      if (!isAppError(error, "not_found")) throw error;
      missing.push(error.message);
    }
  }
  if (format === undefined) io.out(json(items));
  if (missing.length > 0)
    throw new AppError("not_found", missing[0], { meta: { problems: missing } });
}
