/** The paths in requests for a sandbox's files. */
import { posix } from "node:path";
import { z } from "@hono/zod-openapi";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { requireGuests } from "./guest-routes.ts";

export const pathSchema = z
  .string()
  .max(4_096)
  .refine((path) => path !== "", "must not be empty")
  .refine((path) => !path.includes("\0"), "must not contain a NUL character")
  .describe("absolute, or relative to the working folder of commands; ~ is the home of their user");

/** Gives a path the meaning that it has in a command. A relative path needs a running guest. */
export async function resolvePath(deps: RouteDeps, c: AppContext, path: string): Promise<string> {
  if (path.startsWith("/")) return path;
  const guests = requireGuests(deps);
  const { user, workingDir } = guests.defaults(deps.services.sandboxes.get(param(c)).sandbox_id);
  if (!/^~(\/|$)/.test(path)) return posix.join("/", workingDir, path);
  const accounts = await (await guests.access(param(c))).accounts();
  return posix.join("/", accounts.find(user).home, path.slice(1));
}
