// The main thread's cost of many bytes, with real guests.
import { run } from "../daemon-process.mjs";
import { post } from "../sandbox-measures.mjs";
import { compare, measure } from "./costs.mjs";

const MIB = 512;
const OUTPUT_MIB = 128;

const shell = (daemon, sandbox, script) => run(daemon, sandbox, "sh", "-c", script);

/** @param prepare gets a side and a function that starts a sandbox, and returns the measured work */
async function compareWork(sides, name, prepare) {
  const costs = [];
  for (const side of await sides.get()) {
    const { daemon, templateId: template_id } = side;
    const ids = [];
    const start = async (more) => {
      const sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id, ...more });
      ids.push(sandbox.sandbox_id);
      return sandbox;
    };
    costs.push(await measure(side, 1, await prepare(daemon, start)));
    for (const id of ids) await daemon.call("DELETE", `/v1/sandboxes/${id}`);
  }
  const row = compare(`${name}: the main thread`, costs, "main", 10);
  const all = costs.map((one) => `${one.all.toFixed(0)} ms`).join(" against ");
  console.log(`  all our threads and processes: ${all}`);
  return row;
}

async function* measureDownload(sides) {
  yield compareWork(sides, `A download of ${MIB} MiB from a guest`, async (daemon, start) => {
    const sandbox = await start();
    await run(daemon, sandbox, "busybox", "truncate", "-s", `${MIB}M`, "/large");
    return async () => {
      const url = `${daemon.url}/v1/sandboxes/${sandbox.sandbox_id}/files?path=/large`;
      let received = 0;
      for await (const part of (await fetch(url)).body) received += part.length;
      if (received !== MIB * 2 ** 20) throw new Error(`the download has ${received} bytes`);
    };
  });
}

async function* measureOutput(sides) {
  yield compareWork(sides, `${OUTPUT_MIB} MiB of a command's output`, async (daemon, start) => {
    const sandbox = await start();
    return async () => {
      const command = ["busybox", "dd", "if=/dev/zero", "bs=1M", `count=${OUTPUT_MIB}`];
      const { length } = await run(daemon, sandbox, ...command);
      if (length !== OUTPUT_MIB * 2 ** 20) throw new Error(`the output has ${length} bytes`);
    };
  });
}

async function* measurePause(sides) {
  yield compareWork(sides, `A pause with ${MIB} MiB written`, async (daemon, start) => {
    const sandbox = await start({ memory: "1Gi" });
    // Pages of zeros would not be saved.
    await shell(
      daemon,
      sandbox,
      `mkdir /memory && busybox mount -t tmpfs -o size=${MIB + 8}m tmpfs /memory && cd /memory &&
       head -c 1048576 /dev/urandom >part && cat $(busybox yes part | head -n ${MIB}) >all`,
    );
    return () => post(daemon, sandbox, "pause");
  });
}

async function* measurePrivate(sides) {
  const name = `${MIB} MiB between two guests of a private network`;
  yield compareWork(sides, name, async (daemon, start) => {
    await daemon.call("POST", "/v1/networks", { name: "lan" });
    const networks = [{ name: "lan" }];
    const [server, client] = [await start({ name: "server", networks }), await start({ networks })];
    // nc gives the socket to dd, because its own buffer has only 1 KiB.
    const dd = "-e busybox dd bs=1M";
    await shell(
      daemon,
      server,
      `busybox setsid busybox nc -ll -p 9 ${dd} if=/dev/zero count=${MIB} >/dev/null 2>&1 &
       until busybox netstat -ltn 2>&1 | busybox grep -q ':9 '; do sleep 0.1; done`,
    );
    return async () => {
      const copy = `busybox nc server 9 ${dd} iflag=fullblock of=/dev/null 2>&1`;
      const report = await shell(daemon, client, copy);
      if (!report.startsWith(`${MIB}+0 `)) throw new Error(`the transfer has ${report}`);
    };
  });
}

export const BYTE_GROUPS = {
  download: measureDownload,
  output: measureOutput,
  pause: measurePause,
  private: measurePrivate,
};
