/** Applies the decoders' output to the tree in the order of the layers, and writes the image. */
import { PipeReader } from "./layer-pipe.ts";
import { verifyContent } from "./layers/layer-content.ts";
import { serializeError, type FromThread, type TreeInput } from "./rootfs-messages.ts";
import { runBuild, type RunHooks, type RunProgress } from "./rootfs-run.ts";

/** Bytes between two progress messages, which gives some dozens per second. */
const PROGRESS_BYTES = 8 * 1024 * 1024;

export async function runTree(
  { request, contents, diffIds }: TreeInput,
  say: (message: FromThread, transfer?: ArrayBuffer[]) => void,
): Promise<void> {
  const reader = new PipeReader(contents);
  let last: RunProgress | undefined;
  const hooks: RunHooks = {
    openContent: (layer) => verifyContent(reader.read(layer), diffIds[layer] ?? ""),
    onEntries: (entries) => say({ kind: "entries", entries }),
    onState: (layer, state) => say({ kind: "state", layer, state }),
    onProgress(progress) {
      const due =
        last?.phase !== progress.phase ||
        last.completedLayers !== progress.completedLayers ||
        progress.writtenBytes - last.writtenBytes >= PROGRESS_BYTES;
      if (!due) return;
      last = progress;
      say({ kind: "progress", progress });
    },
  };
  try {
    const result = await runBuild(request, hooks);
    say({ kind: "done", result }, [result.manifest.hashes.buffer as ArrayBuffer]);
  } catch (error) {
    say({ kind: "failed", error: serializeError(error) });
  }
}
