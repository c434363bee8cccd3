/**
 * Converts the image of an on-demand template again when all its holders are lost, by a redo such as
 * an operator would request. Conversions are reproducible, so guests that wait for chunks then
 * continue. The steps of a build would give other bytes, so a built image waits for its holder.
 */
import {
  AppError,
  SCANNED_PER_TURN,
  IMAGE_IS_LOST,
  candidateOrder,
  isAppError,
  isFromImage,
  isInService,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { templateIds } from "../records/records.ts";
import { NOT_YET, RETRY, type WorkKind } from "../../../system/work/work-queue.ts";
import { awaitRedo, type RedoDeps } from "../jobs/job-end.ts";

export type LostImageDeps = RedoDeps & NodeDeps<"log" | "nodes">;

export function lostImageWork(deps: LostImageDeps): WorkKind {
  const { records, nodes, log } = deps;
  const isLost = (template: TemplateRecord | undefined): boolean => {
    if (template?.last_error !== IMAGE_IS_LOST || !isInService(template)) return false;
    const artifact = records.get("artifact", template.artifact_id ?? "");
    return artifact === undefined || isFromImage(template, artifact);
  };
  return {
    name: "lost-images",
    resyncMs: 5_000,
    waitsForResync: true,
    keysPerTurn: SCANNED_PER_TURN,
    // Thousands of redos at once would run into their deadlines.
    concurrency: 4,
    findProject: (id) => records.get("template", id)?.project,
    // The registry may be down, or the image gone for good.
    retry: RETRY.rebuild,
    list: () => templateIds(records, isLost),
    isDue(id) {
      const healthy = nodes.all().flatMap((node) => (node.healthy ? [node.node_id] : []));
      return isLost(records.get("template", id)) && candidateOrder(id, healthy)[0] === nodes.self;
    },
    async run(template_id, signal) {
      const failure = await awaitRedo(deps, template_id, signal).catch((error: unknown) => {
        // A missing quorum must not cause long pauses: the next resync tries again.
        if (!isAppError(error) || !error.row.retryable) throw error;
      });
      if (failure === undefined) return undefined;
      if (failure !== "") throw new AppError("artifact_source_missing", failure);
      log.warn("an on-demand image had no holder, and was built again", { template_id });
      // The template's status follows a moment after the job.
      return NOT_YET;
    },
  };
}
