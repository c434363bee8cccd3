/** Commands in guests: the files whose checksums the model knows, and a load during operations. */
import { createHash } from "node:crypto";
import { createInterface } from "node:readline";
import { CHECK_HOLDER, HOLDER_SOCKET } from "../support/memory-holder.ts";
import { RequestError, type Api } from "./client.ts";
import { Finding } from "./finding.ts";
import { reachesVolume, type Model, type Sandbox } from "./model.ts";

export const RUN_PROCESS = "POST /v1/sandboxes/{id}/processes";
export const VOLUME_PATH = "/data";
/** Each image has its own text in the file on the disk. */
export const FILES = {
  memory: "/dev/shm/file",
  disk: "/www/index.html",
  volume: `${VOLUME_PATH}/file`,
} as const;
export type Place = keyof typeof FILES;

export const toChecksum = (bytes: Buffer | string): string =>
  createHash("md5").update(bytes).digest("hex");

interface ProcessEvent {
  readonly started?: { readonly pid: number };
  readonly stdout?: string;
  readonly stderr?: string;
  readonly exited?: { readonly code: number; readonly signal: number };
  readonly error?: { readonly code: string };
}

export async function* startProcess(
  api: Api,
  id: string,
  script: string,
  { stdin, signal }: { stdin?: boolean; signal?: AbortSignal } = {},
): AsyncGenerator<ProcessEvent, void> {
  const body = { command: ["/bin/sh", "-c", script], stdin };
  yield* readEvents(await api.open(RUN_PROCESS, { params: [id], body, signal }));
}

export async function* readEvents(
  input: NodeJS.ReadableStream,
): AsyncGenerator<ProcessEvent, void> {
  for await (const line of createInterface({ input })) yield JSON.parse(line) as ProcessEvent;
}

export const decode = ({ stdout, stderr }: ProcessEvent): string =>
  Buffer.from(stdout ?? stderr ?? "", "base64").toString();

/** @returns the output @throws Finding unless the process ends by `signal`, or else with 0 */
export async function finishProcess(events: AsyncIterable<ProcessEvent>, signal = 0) {
  let output = "";
  let last: ProcessEvent = {};
  for await (last of events) output += decode(last);
  if (last.error) throw new RequestError(RUN_PROCESS, last.error.code, JSON.stringify(last));
  // A process that a signal has ended also has the code 0.
  if (last.exited?.code === 0 && last.exited.signal === signal) return output;
  throw new Finding("command", `the process ended with ${JSON.stringify(last)}, after: ${output}`);
}

export const runScript = (api: Api, id: string, script: string): Promise<string> =>
  finishProcess(startProcess(api, id, script));

const LOAD_FLAG = "/dev/shm/load";
/** Has the output of a copy that failed or differed. A copy that a signal ends is no error. */
const LOAD_ERROR = "/dev/shm/load-error";
/**
 * Counts on its output as fast as it can, and copies random bytes from memory to the disk and back.
 * Forks and snapshots have the load too, so it runs until `checkContents` ends it.
 */
const LOAD = `echo $$ > ${LOAD_FLAG}
copy() {
  busybox dd if=/dev/urandom of=/dev/shm/$$ bs=64k count=2 &&
  busybox dd if=/dev/shm/$$ of=/root/load-$$ bs=64k oflag=direct conv=notrunc &&
  busybox dd if=/root/load-$$ of=/dev/shm/$$.read bs=64k iflag=direct &&
  busybox cmp /dev/shm/$$ /dev/shm/$$.read
}
(while output=$(copy 2>&1); code=$?
  [ $code = 0 ] || [ $code -gt 128 ] || echo "$output" > ${LOAD_ERROR}
  read owner < ${LOAD_FLAG} && [ "$owner" = $$ ]
do :; done; busybox rm /dev/shm/$$ /dev/shm/$$.read /root/load-$$; kill -9 $$) > /dev/null 2>&1 &
exec busybox seq 1 999999999`;

/**
 * Starts the load, and waits for its first output.
 * @returns a function that closes the stream, and throws if its numbers had a gap
 */
export async function startLoad(api: Api, { id, key }: Sandbox): Promise<() => Promise<void>> {
  const closing = new AbortController();
  const events = startProcess(api, id, LOAD, { signal: closing.signal });
  let [count, partial] = [0, ""];
  const readNext = async (): Promise<boolean> => {
    const { done, value } = await events.next();
    const lines = (partial + (done ? "" : decode(value))).split("\n");
    partial = lines.pop() ?? "";
    const wrong = lines.find((line) => line !== String(++count));
    if (wrong !== undefined) throw new Finding("output", `${key} sent ${wrong} for ${count}`);
    return done !== true;
  };
  while (count === 0) if (!(await readNext())) throw new Finding("output", `${key} sent nothing`);
  const reading = (async () => {
    while (await readNext());
  })().catch((error: unknown) => error);
  return async () => {
    closing.abort();
    // Moves, deletions and killed daemons may cut the stream.
    const error = await reading;
    if (error instanceof Finding) throw error;
  };
}

/** Without the cache, the files on the disk and the volume come from the host. */
const toReadScript = (
  files: readonly string[],
) => `: > ${LOAD_FLAG}; [ ! -e ${HOLDER_SOCKET} ] || ${CHECK_HOLDER} || exit
echo 1 > /proc/sys/vm/drop_caches
[ ! -e ${LOAD_ERROR} ] || { echo "the load has failed:"; busybox cat ${LOAD_ERROR}; exit 1; }
for file in ${files.join(" ")}; do
  [ -e $file ] || file=/dev/null; files="$files $file"
done
exec busybox md5sum $files`;

/** For the summary: calls of `useMemory`, checks of held pages, and checks after a reclaim. */
export const HOLDER_COUNTS = { uses: 0, checks: 0, reclaims: 0 };

/** Compares a running sandbox's files with the model, which then knows their exact checksums. */
export async function checkContents(api: Api, sandbox: Sandbox, model: Model): Promise<void> {
  const volume = reachesVolume(model, sandbox) ? model.volumes[sandbox.volume ?? ""] : undefined;
  const script = toReadScript([FILES.memory, FILES.disk, ...(volume ? [FILES.volume] : [])]);
  const output = await runScript(api, sandbox.id, script);
  if (output.includes("intact")) HOLDER_COUNTS.checks++;
  if (output.includes("reclaimed")) HOLDER_COUNTS.reclaims++;
  const [memory, disk, content] = output.match(/^\w{32}/gm) ?? [];
  const confirm = (place: Place, allowed: readonly string[], found = "no checksum") => {
    if (allowed.includes(found)) return [found];
    const detail = `${sandbox.key} (${sandbox.id}) has ${found}, expected ${allowed.join(" or ")}`;
    throw new Finding(`content of the ${place}`, detail);
  };
  sandbox.memory = confirm("memory", sandbox.memory, memory);
  sandbox.disk = confirm("disk", sandbox.disk, disk);
  if (volume !== undefined) volume.content = confirm("volume", volume.content, content);
}

export const endLoad = (api: Api, id: string) => runScript(api, id, `: > ${LOAD_FLAG}`);
