/** Applies the decoders' output to the tree in the order of the layers, and writes the image. */
import type { Remote } from "../system/threads/remote.ts";
import { markMoved } from "../system/threads/sent-values.ts";
import { PipeReader } from "./layer-pipe.ts";
import { verifyContent } from "./layers/layer-content.ts";
import { toBuildError, type TreeInput, type TreeListener } from "./rootfs-messages.ts";
import { runBuild, type RunHooks, type RunProgress, type RunResult } from "./rootfs-run.ts";

/** Bytes between two progress messages, which gives some dozens per second. */
const PROGRESS_BYTES = 8 * 1024 * 1024;

export async function runTree(
  { request, contents, diffIds }: TreeInput,
  listener: Remote<TreeListener>,
): Promise<RunResult> {
  const reader = new PipeReader(contents);
  let last: RunProgress | undefined;
  const hooks: RunHooks = {
    openContent: (layer) => verifyContent(reader.read(layer), diffIds[layer] ?? ""),
    onEntries: (entries) => listener.onEntries.notify(entries),
    onState: (layer, state) => listener.onState.notify(layer, state),
    onProgress(progress) {
      const due =
        last?.phase !== progress.phase ||
        last.completedLayers !== progress.completedLayers ||
        progress.writtenBytes - last.writtenBytes >= PROGRESS_BYTES;
      if (!due) return;
      last = progress;
      listener.onProgress.notify(progress);
    },
  };
  try {
    const result = await runBuild(request, hooks);
    markMoved(result.manifest.hashes);
    return result;
  } catch (error) {
    throw toBuildError(error);
  }
}
