/** Writes, verifies and deletes the large files in guests. */
import { createHash, randomInt } from "node:crypto";
import { isRequestError, type Api, type RequestError } from "./client.ts";
import { Finding } from "./finding.ts";
import {
  decode,
  finishProcess,
  runScript,
  startProcess,
  toChecksum,
  VOLUME_PATH,
} from "./guests.ts";
import type { Holder, LargeFile, Model, Sandbox } from "./model.ts";
import { MIB } from "./space.ts";

/** A file repeats random bytes, which is fast. With this period, no two of its blocks are equal. */
const PERIOD_BYTES = MIB + 1;
const PERIOD_FILE = "/dev/shm/period";
/**
 * A writer syncs, reports and sleeps after this much. Without the sleep, a fast guest would fill the
 * small reserve between two of its node's measurements.
 */
export const PART_MIB = 8;
const SAMPLE_BYTES = 65_536;

export interface Place {
  readonly holder: Holder;
  readonly dir: string;
}

/** A guest's disk, and its volume unless that is served. */
export function listPlaces(sandbox: Sandbox, model: Model): Place[] {
  const volume = sandbox.isServed ? undefined : model.volumes[sandbox.volume ?? ""];
  return [
    { holder: sandbox, dir: "/large" },
    ...(volume ? [{ holder: volume, dir: `${VOLUME_PATH}/large` }] : []),
  ];
}

export const listUndeleted = ({ largeFiles = [] }: Holder): LargeFile[] =>
  largeFiles.filter(({ state }) => state !== "deleted");

const toPeriod = (name: string): Buffer =>
  createHash("shake256", { outputLength: PERIOD_BYTES }).update(name).digest();

function toExpected(name: string, offset: number, length: number): string {
  const [period, start] = [toPeriod(name), offset % PERIOD_BYTES];
  const rotated = Buffer.concat([period.subarray(start), period.subarray(0, start)]);
  return toChecksum(Buffer.alloc(length, rotated));
}

/**
 * Adds what the guest has synced to the model.
 * @param findStopReason returns why the caller has stopped the guest, if it has
 * @returns the error that has ended the writer
 */
export async function writeLargeFile(
  api: Api,
  { id }: Sandbox,
  { holder, dir }: Place,
  name: string,
  mib: number,
  findStopReason?: () => RequestError | undefined,
): Promise<RequestError | undefined> {
  await api.send("PUT /v1/sandboxes/{id}/files", {
    params: [id],
    query: { path: PERIOD_FILE },
    body: toPeriod(name),
    type: "application/octet-stream",
  });
  const script = `set -e; busybox mkdir -p ${dir}
for part in $(busybox seq ${mib / PART_MIB}); do
  cat ${`${PERIOD_FILE} `.repeat(PART_MIB)} >> ${dir}/${name}; busybox sync; echo synced
  sleep 0.1
done; busybox rm ${PERIOD_FILE}`;
  let output = "";
  async function* watch() {
    for await (const event of startProcess(api, id, script)) {
      output += decode(event);
      yield event;
    }
  }
  const error = await finishProcess(watch()).then(
    () => undefined,
    (error: unknown) => {
      const reason = findStopReason?.() ?? error;
      if (isRequestError(reason)) return reason;
      throw error;
    },
  );
  const syncedMib = PART_MIB * (output.split("synced").length - 1);
  const state = syncedMib === 0 ? "unknown" : "present";
  const file = { name, mib: syncedMib, state, unconfirmedMib: error && 2 * PART_MIB } as const;
  holder.largeFiles = [...(holder.largeFiles ?? []), file];
  return error;
}

/**
 * Compares the names of the files with the model, and one block of each file or all of its bytes.
 * The caller has dropped the guest's cache.
 */
export async function checkLargeFiles(
  api: Api,
  { id, key }: Sandbox,
  { holder, dir }: Place,
  isWhole = false,
): Promise<void> {
  if (holder.largeFiles === undefined) return;
  const reads = listUndeleted(holder).map(({ name, mib }) => {
    const blocks = (mib * MIB) / SAMPLE_BYTES;
    const [skip, count] = isWhole || blocks === 0 ? [0, blocks] : [randomInt(blocks), 1];
    const read = `busybox dd if=${dir}/${name} bs=${SAMPLE_BYTES} skip=${skip} count=${count}`;
    const expected = toExpected(name, skip * SAMPLE_BYTES, count * SAMPLE_BYTES);
    return { name, expected, script: `${read} 2> /dev/null | busybox md5sum` };
  });
  const list = `echo $(ls ${dir} 2> /dev/null)`;
  const output = await runScript(api, id, [list, ...reads.map(({ script }) => script)].join("\n"));
  const [listing = "", ...checksums] = output.split("\n");
  const names = listing.split(" ").filter(Boolean);
  const files = holder.largeFiles.map((file): LargeFile => {
    if (file.state !== "unknown") return file;
    return { ...file, state: names.includes(file.name) ? "present" : "deleted" };
  });
  const present = listUndeleted({ largeFiles: files }).map(({ name }) => name);
  const isWrong = ({ name, expected }: (typeof reads)[number], index: number) =>
    present.includes(name) && !checksums[index]?.startsWith(expected);
  if (present.sort().join() !== names.sort().join() || reads.some(isWrong)) {
    const detail = `${key} (${id}) has in ${dir}: ${output}, expected ${JSON.stringify(reads)}`;
    throw new Finding("large files", detail);
  }
  holder.largeFiles = files;
}

export async function deleteLargeFiles(api: Api, sandbox: Sandbox, place: Place): Promise<void> {
  const { holder, dir } = place;
  if (listUndeleted(holder).length === 0) return;
  await checkLargeFiles(api, sandbox, place, true);
  await runScript(api, sandbox.id, `busybox rm -rf ${dir} && busybox sync`);
  holder.largeFiles = holder.largeFiles?.map((file) => ({ ...file, state: "deleted" }));
}
