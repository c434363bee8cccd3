/** Passes the requests of a served mount, from any node, to the guest that has the volume's disk. */
import type { Duplex } from "node:stream";
import {
  AppError,
  type GuestConnection,
  KeyedLock,
  errorText,
  splitName,
  toErrorCode,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { DiskHolders } from "../leases/disk-holders.ts";
import { type OpenRequest, VolumeChannel, openRequestSchema } from "./volume-channel.ts";
import { fillIfEmpty } from "./volume-fill.ts";
import type { OpenVolume } from "../sandboxes/temporary-guests.ts";

/** Time for the requests under way when the disk goes to another guest. */
const HAND_OVER_MS = 30_000;

interface ServerDeps extends NodeDeps<"clock"> {
  /** See `DiskHolders.open`. */
  readonly openVolume: (key: string, endServer: () => Promise<void>) => Promise<OpenVolume>;
  readonly diskHolders: Pick<DiskHolders, "isFree">;
}

export class VolumeServer {
  readonly #deps: ServerDeps;
  readonly #filling = new KeyedLock();

  constructor(deps: ServerDeps) {
    this.#deps = deps;
  }

  accept = (connection: Duplex): void => {
    const channel = new VolumeChannel(connection);
    const handOver = new AbortController();
    const endServer = (): Promise<void> => {
      handOver.abort();
      const timer = this.#deps.clock.after(HAND_OVER_MS, () => channel.close());
      return served.finally(() => timer.cancel());
    };
    const serve = async () => {
      const request = await channel.readJson(openRequestSchema);
      if (request.is_optional === true && this.#deps.diskHolders.isFree(request.key))
        throw new AppError("wrong_status", `no guest has the volume ${request.key}`);
      const volume = await this.#deps.openVolume(request.key, endServer);
      try {
        await relay(channel, await this.#export(channel, request, volume), handOver.signal);
      } finally {
        await volume.release();
      }
    };
    const served = serve().catch((error: unknown) => {
      void channel.sendJson({ error: { code: toErrorCode(error), detail: errorText(error) } });
    });
    void served.then(() => channel.end());
  };

  async #export(channel: VolumeChannel, { key, read_only, fill }: OpenRequest, volume: OpenVolume) {
    if (volume.isReadOnly && !read_only) {
      const what = `a sandbox has the volume ${splitName(key).name} to read, and does not share it`;
      throw new AppError("volume_in_use", what);
    }
    if (fill !== undefined && !volume.isReadOnly) {
      let archive: AsyncGenerator<Uint8Array, void> | undefined;
      const readArchive = async () => {
        await channel.sendJson({ wants_files: true });
        const parts = (archive = channel.readArchive());
        return { [Symbol.asyncIterator]: () => ({ next: () => parts.next() }) };
      };
      await this.#filling.run(key, () => fillIfEmpty(volume, readArchive, fill));
      // tar may end before the archive's padding, which must not be taken for a FUSE request.
      while ((await archive?.next())?.done === false);
    }
    return volume.guest.exportVolume(volume.root, read_only);
  }
}

/**
 * Ends with either side, and never rejects. At a hand-over the guest first responds to all that it
 * has received, so that the disk's next guest carries out no request a second time.
 */
async function relay(channel: VolumeChannel, guest: GuestConnection, handOver: AbortSignal) {
  await channel.sendJson({});
  const passRequests = async () => {
    for await (const request of channel.messages) if (!handOver.aborted) await guest.write(request);
  };
  const close = () => guest.close();
  passRequests().then(close, close);
  if (handOver.aborted) guest.endInput();
  else handOver.addEventListener("abort", () => guest.endInput());
  try {
    for await (const bytes of guest.output()) await channel.send(bytes);
  } catch {
    // The guest has stopped, and the mount connects to the disk's next guest.
  }
  close();
}
