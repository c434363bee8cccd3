/**
 * Worker thread that reads large files in full and walks large folders, so that gossip and HTTP on the main thread never
 * wait for it.
 */
import { runPackTask } from "../../formats/packs/pack-tasks.ts";
import { linkToParent } from "../threads/linked-thread.ts";
import { markMoved } from "../threads/sent-values.ts";
import type { Bulk } from "./bulk.ts";
import { hashChunks, readManifest } from "./file-manifest.ts";
import { sumFile } from "./file-sum.ts";
import { measureFolders } from "./folder-sizes.ts";

const methods: Bulk = {
  async readManifest(path, options) {
    const result = await readManifest(path, options);
    markMoved(result.manifest.hashes);
    return result;
  },
  sumFile,
  hashChunks,
  runPackTask,
  measureFolders,
};

linkToParent().serve(methods);
