/** Servers on loopback with which a guest of busybox exchanges data, also for the benches. */
import { once } from "node:events";
import { type AddressInfo, type Socket, createServer } from "node:net";
import { Readable } from "node:stream";

const MEBIBYTE = Buffer.alloc(2 ** 20, "content");
const BLOCKS_PER_MIB = 8;

export interface TransferGuest {
  /** The address at which the guest reaches the host's loopback. */
  readonly host: string;
  /** Returns the output of a script. @throws if the script fails */
  shell(script: string): Promise<string>;
}

async function listen(onSocket: (socket: Socket) => void): Promise<number> {
  const server = createServer((socket) => onSocket(socket.on("error", () => undefined).unref()));
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return (server.address() as AddressInfo).port;
}

/** nc gives the socket to dd, because its own buffer has only 1 KiB. */
const copy = (guest: TransferGuest, port: number, options: string) =>
  guest.shell(`busybox nc ${guest.host} ${port} -e busybox dd bs=128k ${options} 2>&1`);

/** The servers take one transfer at a time, and end with this process. */
export async function serveTransfers() {
  let downloadMib = 0;
  let onUpload: ((bytes: number) => void) | undefined;
  const source = await listen((socket) =>
    Readable.from(Array.from({ length: downloadMib }, () => MEBIBYTE)).pipe(socket),
  );
  const sink = await listen((socket) =>
    socket.on("close", () => onUpload?.(socket.bytesRead)).resume(),
  );
  const unlisted = await listen((socket) => socket.end("reached\n"));
  return {
    /** For `guest_network_allow`. */
    addresses: [source, sink].map((port) => `127.0.0.1:${port}`),
    async download(guest: TransferGuest, mib: number): Promise<void> {
      downloadMib = mib;
      const report = await copy(guest, source, "iflag=fullblock of=/dev/null");
      if (!report.startsWith(`${mib * BLOCKS_PER_MIB}+0 `))
        throw new Error(`the download of ${mib} MiB is incomplete: ${report}`);
    },
    async upload(guest: TransferGuest, mib: number): Promise<void> {
      const received = new Promise((resolve) => (onUpload = resolve));
      await copy(guest, sink, `if=/dev/zero count=${mib * BLOCKS_PER_MIB}`);
      if ((await received) !== mib * MEBIBYTE.length)
        throw new Error(`the upload of ${mib} MiB is incomplete`);
    },
    /** Reports whether the guest reads from a server that `addresses` does not name. */
    async reachesUnlisted(guest: TransferGuest): Promise<boolean> {
      const script = `busybox nc -w 3 ${guest.host} ${unlisted} -e busybox dd of=/dev/null 2>&1`;
      return (await guest.shell(`${script} || true`)).startsWith("0+1 ");
    },
  };
}
export type Transfers = Awaited<ReturnType<typeof serveTransfers>>;
