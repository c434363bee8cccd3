/** `/files/compose`: joins the parts of a parallel upload into one file. */
import { posix } from "node:path";
import { z } from "zod";
import { parse, readMessage } from "./connect.ts";
import { RpcError } from "./errors.ts";
import type { GuestCall } from "./guest-call.ts";
import { sendJson } from "./responses.ts";
import { findUser, pathFor } from "./user.ts";

const MAX_SOURCES = 10_000;

const composeSchema = z.strictObject({
  source_paths: z.array(z.string().min(1)).min(1).max(MAX_SOURCES),
  destination: z.string().min(1),
  username: z.string().nullish(),
});

/** The sources are deleted only when the destination is complete. */
export async function composeFiles(call: GuestCall): Promise<void> {
  const { access, defaults, request, response, random, audit } = call;
  const message = await readMessage(request);
  audit.noteMessage(message);
  const { source_paths, destination, username } = parse(composeSchema, message);
  const user = await findUser(access, defaults, username ?? "");
  const path = pathFor(destination, user);
  const sources = source_paths.map((source) => pathFor(source, user));
  if (sources.includes(path)) {
    throw new RpcError("invalid_argument", `${path} is both a source and the destination`);
  }
  for (const source of sources) {
    if ((await access.stat(source)).type === "file") continue;
    throw new RpcError("invalid_argument", `${source} is not a regular file`);
  }
  async function* readAll(): AsyncGenerator<Uint8Array> {
    for (const source of sources) yield* await access.read(source);
  }
  const partial = posix.join(posix.dirname(path), `.compose-${random.uuid()}`);
  try {
    await access.write(partial, readAll(), { user: user.wanted });
    await access.folders.move(partial, path);
  } catch (error) {
    await access.folders.remove(partial).catch(() => undefined);
    throw error;
  }
  for (const source of new Set(sources)) await access.folders.remove(source);
  sendJson(response, 200, { name: posix.basename(path), type: "file", path });
}
