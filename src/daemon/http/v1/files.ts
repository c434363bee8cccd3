/** Routes to the files of sandboxes. Reading needs a token as well if tokens are configured. */
import { posix } from "node:path";
import { z } from "@hono/zod-openapi";
import {
  type GuestFile,
  invalidField,
  sandboxFileSchema,
  AppError,
  type GuestAccess,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { type Route, flag, route } from "../kit/route.ts";
import { borrowFileBody } from "../kit/upload.ts";
import { changeFiles, readFiles, streamFiles } from "./file-leases.ts";
import { pathSchema, resolvePath } from "./file-paths.ts";
import { watchRoute } from "./file-watch.ts";
import { BYTES, guestRoute } from "./guest-routes.ts";
import { listSchema, named } from "./schemas.ts";
import { sniffCompression } from "../../../formats/compression/compression.ts";
import { decompress, peek } from "../../../formats/compression/decompress.ts";

const tag = "sandboxes";
const TAR = "application/x-tar";

const File = named("SandboxFile", sandboxFileSchema);
const owner = z
  .string()
  .max(256)
  .optional()
  .describe("owner of new files and folders; root by default. Existing ones keep their owners");

const read = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/files",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Read a file of a sandbox, or a file or folder as a tar archive",
    tag,
    query: z.strictObject({
      path: pathSchema,
      archive: flag
        .optional()
        .describe("returns a tar archive, whose names begin with the path's last part"),
    }),
    responses: {
      200: { description: "the bytes, or the archive", contentType: BYTES, orTypes: [TAR] },
    },
  },
  async (deps, c, { query }) => {
    if (query.archive === true)
      return streamFiles(deps, c, TAR, query.path, (files, path) => files.pack(path));
    // Without a length, because files grow meanwhile, and those of /sys have a wrong size.
    return streamFiles(deps, c, BYTES, query.path, (files, path) => files.read(path));
  },
);

const fileView = ({ sizeBytes, modifiedMs, targetMode, attributes, ...found }: GuestFile) => ({
  ...found,
  ...(targetMode === undefined ? {} : { target_mode: targetMode }),
  size_bytes: sizeBytes,
  modified_at: new Date(modifiedMs).toISOString(),
});

const info = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/files/info",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "One file or folder of a sandbox",
    tag,
    query: z.strictObject({ path: pathSchema }),
    responses: { 200: { description: "the file's type, size and owner", schema: File } },
  },
  async (deps, c, { query }) => {
    return json(fileView(await readFiles(deps, c, query.path, (files, path) => files.stat(path))));
  },
);

const listFolder = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/files/list",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "The files and folders in a folder of a sandbox",
    tag,
    query: z.strictObject({ path: pathSchema }),
    responses: { 200: { description: "the entries, ordered by name", schema: listSchema(File) } },
  },
  async (deps, c, { query }) => {
    return json({
      items: (await readFiles(deps, c, query.path, (files, path) => files.folders.list(path))).map(
        fileView,
      ),
    });
  },
);

const remove = route(
  {
    method: "delete",
    path: "/v1/sandboxes/{id}/files",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Remove a file of a sandbox, or a folder with everything in it",
    tag,
    query: z.strictObject({ path: pathSchema }),
    responses: { 204: { description: "the path no longer exists" } },
  },
  async (deps, c, { query }) => {
    // As rm does, because the working folder is often the root.
    if (
      !query.path.startsWith("/") &&
      /^\.\.?$|^~$/.test(posix.basename(posix.normalize(query.path)))
    )
      throw invalidField(
        "/path",
        "must name the folder to remove, instead of ending in ., .. or ~",
      );
    await changeFiles(deps, c, query.path, (guest, path) => {
      if (posix.normalize(path) === "/") throw invalidField("/path", "must not be the root folder");
      return guest.folders.remove(path);
    });
    return new Response(null, { status: 204 });
  },
);

type Bytes = AsyncIterable<Uint8Array>;

/** zlib reads ahead, while a borrowed chunk is valid only until the next one is requested. */
async function* copyChunks(borrowed: Bytes): Bytes {
  for await (const bytes of borrowed) yield Buffer.from(bytes);
}

/**
 * Unpacks an uploaded archive, which may be compressed, in a guest.
 * @throws AppError invalid_request for a damaged archive, and as `GuestAccess.unpack`
 */
async function unpackArchive(
  guest: GuestAccess,
  folder: string,
  body: Bytes,
  options: Parameters<GuestAccess["unpack"]>[2],
): Promise<void> {
  async function* readArchive(): Bytes {
    const { head, rest } = await peek(body);
    const compression = sniffCompression(head) ?? "none";
    // The other decoders would occupy the main thread, or start programs on the host.
    if (compression !== "none" && compression !== "gzip") {
      const text = `the archive is compressed with ${compression}: send a plain or gzipped archive`;
      throw new AppError("invalid_request", text);
    }
    yield* compression === "gzip" ? decompress(copyChunks(rest), { ignoresTail: true }) : rest;
  }
  await guest.unpack(folder, readArchive(), options);
}

const write = route(
  {
    method: "put",
    path: "/v1/sandboxes/{id}/files",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Write a file of a sandbox, or unpack a tar archive into an existing folder",
    tag,
    query: z.strictObject({
      path: pathSchema,
      archive: flag
        .optional()
        .describe("the body is a tar archive, plain or gzipped, and the path a folder"),
      create: flag.optional().describe("creates the folder for the archive"),
      owners: flag
        .optional()
        .describe("keeps the owners that the archive has, whatever `user` says"),
      user: owner,
      mode: z
        .string()
        .regex(/^[0-7]{3,4}$/, "must be an octal mode such as 644")
        .optional()
        .describe(
          "octal mode of a single file; by default a new file gets 644, and an existing file " +
            "keeps its mode",
        ),
    }),
    upload: { type: BYTES },
    responses: {
      204: {
        description:
          "everything is written; after a failure, each file is either whole or as it was",
      },
    },
  },
  async (deps, c, { query }) => {
    const { user = "", create = false } = query;
    const mode = query.mode === undefined ? undefined : Number.parseInt(query.mode, 8);
    await changeFiles(deps, c, query.path, (guest, path) =>
      query.archive === true
        ? unpackArchive(guest, path, borrowFileBody(c), { user, create, keepOwners: query.owners })
        : guest.write(path, borrowFileBody(c), { user, mode }),
    );
    return new Response(null, { status: 204 });
  },
);

const makeFolder = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/files/mkdir",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Create a folder of a sandbox, with its parents",
    tag,
    body: named("MakeFolderRequest", z.strictObject({ path: pathSchema, user: owner })),
    responses: { 204: { description: "the folder exists" } },
  },
  async (deps, c, { body }) => {
    const { user = "" } = body;
    await changeFiles(deps, c, body.path, (guest, path) => guest.folders.make(path, { user }));
    return new Response(null, { status: 204 });
  },
);

const rename = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/files/rename",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Rename a file or folder of a sandbox, replacing a file that has the new name",
    tag,
    body: named(
      "RenameFileRequest",
      z.strictObject({ from: pathSchema, to: pathSchema, user: owner }),
    ),
    responses: {
      204: {
        description: "the file or folder has the new path; missing parent folders were created",
      },
    },
  },
  async (deps, c, { body }) => {
    await changeFiles(deps, c, body.from, async (guest, from) => {
      const to = await resolvePath(deps, c, body.to);
      // A missing source must leave no new folders.
      await guest.stat(from);
      await guest.folders.make(posix.dirname(to), { user: body.user ?? "" });
      await guest.folders.move(from, to);
    });
    return new Response(null, { status: 204 });
  },
);

export const fileRoutes: readonly Route[] = [
  read,
  info,
  listFolder,
  write,
  remove,
  makeFolder,
  rename,
  watchRoute,
];
