/** Keeps a container from using another sandbox, or a host folder, to get around the policy. */
import { existsSync, realpathSync } from "node:fs";
import { sep } from "node:path";
import type { NetworkRecord } from "../../../domain/index.ts";
import { assertWithinPolicy, isRestrictive } from "../../sandboxes/policy.ts";
import type { Engine } from "../engine.ts";
import { DockerError, ignoreErrors } from "../protocol/errors.ts";

/**
 * A member with more access could pass requests on, and no rule applies within a network.
 * @throws AppError forbidden
 */
export async function assertMayJoin(
  { client, policy }: Engine,
  { name, members }: Pick<NetworkRecord, "name" | "members">,
): Promise<void> {
  if (!isRestrictive(policy)) return;
  for (const { sandbox_id: id } of members) {
    const member = await client
      .call("GET /v1/sandboxes/{id}", { params: { id } })
      .catch(ignoreErrors("sandbox_not_found"));
    if (member === undefined) continue;
    const subject = `network ${name} cannot be joined: its member ${member.name ?? id}`;
    if (member.unreachable === true) throw new DockerError(503, `${subject} does not respond`);
    assertWithinPolicy(policy, member, subject);
  }
}

const isWithin = (inner: string, outer: string): boolean =>
  `${inner}${sep}`.startsWith(outer.endsWith(sep) ? outer : `${outer}${sep}`);

/**
 * The data folder has the key of the secrets, and /proc has this process's token.
 * @param folder a path without symbolic links
 * @throws DockerError
 */
export function assertMayBind({ client, policy }: Engine, folder: string): void {
  if (!isRestrictive(policy)) return;
  for (const path of [client.target.dataDir, "/proc"]) {
    if (!existsSync(path)) continue;
    const real = realpathSync(path);
    if (isWithin(folder, real) || isWithin(real, folder))
      throw new DockerError(
        403,
        `a bind of ${folder} would open ${path}, and so lift this server's restrictions`,
      );
  }
}
