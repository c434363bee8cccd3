/** `inspect`: finds objects of any kind by id or name. */
import { AppError, isAppError } from "../../../domain/core.ts";
import type { SandboxInfo } from "../../../domain/index.ts";
import type { Client } from "../kit/client.ts";
import { expandId } from "../kit/id-prefixes.ts";
import type { IdKind } from "../kit/id-search.ts";
import type { CliIo } from "../kit/io.ts";
import { json } from "../kit/table.ts";
import { formatItems } from "../lists/format.ts";
import { namedFields, type ListView } from "../lists/print.ts";
import * as views from "../lists/views.ts";

interface Kind {
  readonly path: string;
  readonly idKind?: IdKind;
  readonly query?: { readonly all: boolean };
  readonly view: (client: Client, item: never) => Promise<ListView<never>>;
}

const sandboxes: Kind = {
  path: "sandboxes",
  idKind: "sandbox",
  view: async (client, one: SandboxInfo) =>
    views.sandboxView(await views.fetchTemplates(client, [one])),
};
const snapshots: Kind = {
  path: "snapshots",
  idKind: "snapshot",
  view: async () => views.SNAPSHOT_VIEW,
};
/** In the order in which a name is looked up. */
const KINDS: readonly Kind[] = [
  sandboxes,
  { path: "templates", idKind: "template", view: async () => views.TEMPLATE_VIEW },
  { path: "volumes", view: async () => views.VOLUME_VIEW },
  { path: "jobs", idKind: "job", view: async () => views.JOB_VIEW },
  { ...sandboxes, query: { all: true } },
];

/** @throws AppError not_found, or the error that has kept a kind from being searched */
async function findObject(client: Client, text: string): Promise<{ kind: Kind; item: never }> {
  let failure: AppError | undefined;
  for (const expands of [false, true]) {
    for (const kind of text.startsWith("snap-") ? [snapshots] : KINDS) {
      const { path, idKind, query = {} } = kind;
      const id = expands && idKind !== undefined ? await expandId(client, idKind, text) : text;
      if (expands && id === text) continue;
      try {
        const item = await client.json(`/v1/${path}/${encodeURIComponent(id)}`, { query });
        return { kind, item: item as never };
      } catch (error) {
        // A node that is down must not hide templates.
        if (isAppError(error, "peer_unreachable")) failure ??= error;
        else if (!isAppError(error) || !error.code.endsWith("not_found")) throw error;
      }
    }
  }
  const what = `there is no sandbox, template, snapshot, volume or job ${JSON.stringify(text)}`;
  throw failure ?? new AppError("not_found", what);
}

/** Prints an array, as docker does, also if only some of the objects were found. */
export async function inspect(
  io: CliIo,
  client: Client,
  texts: readonly string[],
  { format }: { readonly format?: string },
): Promise<void> {
  const items: unknown[] = [];
  const missing: string[] = [];
  for (const text of texts) {
    try {
      const { kind, item } = await findObject(client, text);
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
