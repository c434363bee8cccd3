/** Routes to the files of sandboxes. Reading needs a token as well if tokens are configured. */
import { z } from "@hono/zod-openapi";
import { type GuestFile, sandboxFileSchema } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { type Route, flag, route } from "../kit/route.ts";
import { borrowBody } from "../kit/upload.ts";
import { changeFiles, readFiles, streamFiles } from "./file-leases.ts";
import { BYTES, guestRoute } from "./guest-routes.ts";
import { listSchema, named } from "./schemas.ts";

const tag = "sandboxes";
const TAR = "application/x-tar";

const File = named("SandboxFile", sandboxFileSchema);
const path = z.string().startsWith("/", "must be an absolute path").max(4_096);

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
      path,
      archive: flag
        .optional()
        .describe("gives a tar archive, whose names begin with the path's last part"),
    }),
    responses: {
      200: { description: "the bytes, or the archive", contentType: BYTES, orTypes: [TAR] },
    },
  },
  async (deps, c, { query }) => {
    if (query.archive === true) return streamFiles(deps, c, TAR, (files) => files.pack(query.path));
    // Without a length, because files grow meanwhile, and those of /sys have a wrong size.
    return streamFiles(deps, c, BYTES, (files) => files.read(query.path));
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
    query: z.strictObject({ path }),
    responses: { 200: { description: "its type, size and owner", schema: File } },
  },
  async (deps, c, { query }) => {
    return json(fileView(await readFiles(deps, c, (files) => files.stat(query.path))));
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
    query: z.strictObject({ path }),
    responses: { 200: { description: "in the order of their names", schema: listSchema(File) } },
  },
  async (deps, c, { query }) => {
    return json({
      items: (await readFiles(deps, c, (files) => files.folders.list(query.path))).map(fileView),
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
    query: z.strictObject({ path }),
    responses: { 204: { description: "it does not exist" } },
  },
  async (deps, c, { query }) => {
    await changeFiles(deps, c, (guest) => guest.folders.remove(query.path));
    return new Response(null, { status: 204 });
  },
);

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
      path,
      archive: flag.optional().describe("the body is a tar archive, and the path a folder"),
      create: flag.optional().describe("creates the folder for the archive"),
      owners: flag.optional().describe("keeps the owners of the archive; root owns all by default"),
      user: z.string().max(256).optional().describe("owner of a new file; root by default"),
      mode: z
        .string()
        .regex(/^[0-7]{3,4}$/, "must be an octal mode such as 644")
        .optional()
        .describe(
          "octal mode of a single file; by default a new file gets 644, and others keep theirs",
        ),
    }),
    upload: { type: BYTES },
    responses: { 204: { description: "everything is written" } },
  },
  async (deps, c, { query }) => {
    const { user = "", create = false } = query;
    const mode = query.mode === undefined ? undefined : Number.parseInt(query.mode, 8);
    await changeFiles(deps, c, (guest) =>
      query.archive === true
        ? guest.unpack(query.path, borrowBody(c), { create, keepOwners: query.owners })
        : guest.write(query.path, borrowBody(c), { user, mode }),
    );
    return new Response(null, { status: 204 });
  },
);

export const fileRoutes: readonly Route[] = [read, info, listFolder, write, remove];
