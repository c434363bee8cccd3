/** Explains why a sandbox cannot move after its template was deleted in its node's absence. */
import { AppError, originSnapshotId, type SandboxInfo } from "../../../../domain/index.ts";
import type { MovesDeps } from "./deps.ts";

/** @throws AppError wrong_status, no_quorum */
export async function assertHasTemplate(
  { records }: Pick<MovesDeps, "records">,
  info: SandboxInfo,
): Promise<void> {
  const id = originSnapshotId(info);
  // A node that has just rejoined may not have received the record yet.
  if ((records.get("template", id) ?? (await records.read("template", id))) !== undefined) return;
  // Not a hint, because a drain reports only the message.
  const advice = `copy the files that you need with \`templatecenter cp\`, then run \`templatecenter sandbox delete ${info.sandbox_id}\``;
  throw new AppError(
    "wrong_status",
    `cannot move sandbox ${info.sandbox_id}, because its template ${id} was deleted while its node was absent: ${advice}`,
  );
}
