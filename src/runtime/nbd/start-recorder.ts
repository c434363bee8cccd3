/** Notes the first chunks that a guest reads, and reports them while that guest still runs. */
import { readlinkSync } from "node:fs";
import { basename } from "node:path";
import { MAX_START_CHUNKS } from "../../domain/core.ts";
import { findHash } from "../../formats/packs/compact-manifest.ts";
import { realClock as clock } from "../../system/clock.ts";
import type { FromServer } from "./messages.ts";
import type { ServedImage } from "./served-image.ts";

/** Counts from the first read. Long, because a client may send its first command much later. */
const START_MS = 5 * 60_000;
/** New chunks are reported after a share of the guest's age, which allows about 40 reports. */
const REPORT_DELAY = { minMs: 1_000, ageShare: 1 / 8 } as const;

/** Returns the name of the folder that the driver was given for the VM's sandbox or snapshot. */
function readFolderName(pid: number): string | undefined {
  try {
    // A boot runs in a temporary folder that is named after the final folder.
    return basename(readlinkSync(`/proc/${pid}/cwd`)).replace(/^\.boot-|\.new$/g, "");
  } catch {
    return undefined;
  }
}

export class StartRecorder {
  readonly #pid: number;
  readonly #image: Pick<ServedImage, "digest" | "manifest">;
  readonly #report: (message: FromServer) => void;
  /** In the order of their first reads. */
  readonly #chunks = new Set<number>();
  #firstReadAt: number | undefined;
  #folder: string | undefined;
  /** Present while some chunks are not reported. */
  #timer: { cancel(): void } | undefined;

  constructor(
    pid: number,
    image: Pick<ServedImage, "digest" | "manifest">,
    report: (message: FromServer) => void,
  ) {
    this.#pid = pid;
    this.#image = image;
    this.#report = report;
  }

  get hasRead(): boolean {
    return this.#firstReadAt !== undefined;
  }

  onRead(indexes: readonly number[]): void {
    const { digest, manifest } = this.#image;
    if (!this.hasRead) this.#report({ kind: "reading", digest });
    const now = clock.monotonic();
    const ageMs = now - (this.#firstReadAt ??= now);
    if (ageMs > START_MS) return;
    const before = this.#chunks.size;
    for (const index of indexes) {
      if (this.#chunks.size === MAX_START_CHUNKS) break;
      if (findHash(manifest, index) !== undefined) this.#chunks.add(index);
    }
    if (this.#chunks.size === before) return;
    // Read each time: a warm VM's folder is renamed, and the VM may be gone at the report.
    this.#folder = readFolderName(this.#pid) ?? this.#folder;
    const delayMs = Math.max(REPORT_DELAY.minMs, ageMs * REPORT_DELAY.ageShare);
    this.#timer ??= clock.after(delayMs, () => this.flush());
  }

  /** Reports all chunks so far, if some are new. */
  flush(): void {
    if (this.#timer === undefined) return;
    this.#timer.cancel();
    this.#timer = undefined;
    if (this.#folder === undefined) return;
    const { digest } = this.#image;
    this.#report({ kind: "started", digest, folder: this.#folder, indexes: [...this.#chunks] });
  }
}
