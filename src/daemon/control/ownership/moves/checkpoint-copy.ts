/** The files that a move has brought so far. Each round fetches only what has changed. */
import { join } from "node:path";
import { allEnded, type MoveTicket } from "../../../../domain/index.ts";
import type { ReceivedFile } from "../../transfer/receiver.ts";
import type { Transfer } from "../../transfer/transfer-rpc.ts";
import type { MovesDeps } from "./deps.ts";
import type { Round } from "./move-rpc.ts";
import { listOwnReplicas } from "./move-subject.ts";

type Part = "files" | "volumes";

export class CheckpointCopy {
  readonly #deps: MovesDeps;
  readonly #transfer: Transfer;
  /**
   * The folders are beside the files' final places, so that the files can be linked there. The
   * daemon's next start removes leftovers.
   */
  readonly #dirs: Record<Part, string>;
  readonly #received: Record<Part, readonly ReceivedFile[]> = { files: [], volumes: [] };
  #count = 0;

  constructor(deps: MovesDeps, { move_id }: MoveTicket, transfer: Transfer) {
    this.#deps = deps;
    this.#transfer = transfer;
    const name = `.incoming-${move_id}`;
    this.#dirs = { files: join(deps.sandboxesDir, name), volumes: join(deps.volumesDir, name) };
  }

  /** Flushes the files of a preview, so that little is left to flush while the guest waits. */
  async update({
    move,
    subject,
    checkpoint,
    is_final,
  }: Round): Promise<Record<Part, readonly ReceivedFile[]>> {
    const { receiver, collector, files } = this.#deps;
    const kept =
      this.#count > 0 ? [] : receiver.findStored(await collector.listKept(move.record_id));
    const replicas = listOwnReplicas(this.#deps, subject);
    const updatePart = async (part: Part): Promise<void> => {
      const before = this.#received[part];
      const wanted = checkpoint[part].map((file) => ({
        ...file,
        path: join(this.#dirs[part], String(this.#count++)),
      }));
      this.#received[part] = await receiver.receive(wanted, {
        ...this.#transfer,
        earlier: [...before, ...kept],
        replicas,
      });
      if (is_final) return;
      const paths = this.#received[part].map(({ path }) => path);
      for (const { path } of before) if (!paths.includes(path)) await files.remove(path);
      await allEnded(paths.map((path) => files.flush(path)));
    };
    await allEnded([updatePart("files"), updatePart("volumes")]);
    return this.#received;
  }

  async remove(): Promise<void> {
    for (const dir of Object.values(this.#dirs)) await this.#deps.files.remove(dir);
    this.#deps.content.noteRelease();
  }
}
