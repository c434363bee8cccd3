/** The paths in requests for a sandbox's files. */
import { posix } from "node:path";
import { z } from "@hono/zod-openapi";
import { invalidField, isFileNameText } from "../../../domain/index.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { requireGuests } from "./guest-routes.ts";

const BYTES_RULE = "A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits";

export const pathSchema = z
  .string()
  // Linux allows 4,096 bytes, each of which may take four characters.
  .max(4 * 4_096)
  .refine((path) => path !== "", "must not be empty")
  .refine(isFileNameText, `must not contain a NUL character or a lone surrogate. ${BYTES_RULE}`)
  .describe(
    `absolute, or relative to the working folder of commands; ~ is the home of their user. ${BYTES_RULE}`,
  );

/** Hono leaves `%E9` in a parameter as it is, so the request would reach the file of that name. */
function assertUtf8Query(c: AppContext): void {
  const decoded = new URL(c.req.url).searchParams.get("path");
  if (decoded?.includes("\uFFFD") === true && decoded !== c.req.query("path"))
    throw invalidField("/path", `must be percent-encoded UTF-8. ${BYTES_RULE}`);
}

/** Gives a path the meaning that it has in a command. A relative path needs a running guest. */
export async function resolvePath(deps: RouteDeps, c: AppContext, path: string): Promise<string> {
  assertUtf8Query(c);
  if (path.startsWith("/")) return path;
  const guests = requireGuests(deps);
  const { user, workingDir } = guests.defaults(deps.services.sandboxes.get(param(c)).sandbox_id);
  if (!/^~(\/|$)/.test(path)) return posix.join("/", workingDir, path);
  const accounts = await (await guests.access(param(c))).accounts();
  return posix.join("/", accounts.find(user).home, path.slice(1));
}
