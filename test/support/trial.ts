/**
 * Shares the result of the trial guest by which a node finds out what its host can do. A node keeps
 * the result in its data folder until the host restarts. Test nodes have new folders, and each
 * would boot that guest again.
 */
import { copyFile, mkdir, readFile, rename, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const NAME = "qemu-trial.json";
const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
const kept = join(root, "node_modules/.cache/templatecenter-trial", NAME);

async function put(from: string, to: string): Promise<void> {
  await mkdir(dirname(to), { recursive: true });
  // Several test files may write this at the same time.
  await copyFile(from, `${to}.${process.pid}`);
  await rename(`${to}.${process.pid}`, to);
}

/**
 * Copies an earlier result into a node's data folder; the node decides whether it still applies.
 */
export async function giveTrial(dataDir: string): Promise<void> {
  const here = join(dataDir, NAME);
  if ((await readText(here)) === "" && (await readText(kept)) !== "") await put(kept, here);
}

/**
 * Like `giveTrial`, but also replaces the result in a data folder from another host.
 * @param image the version of this host's guest image, and the version that the node's assets claim
 */
export async function replaceTrial(
  dataDir: string,
  image: { real: string; claimed: string },
): Promise<void> {
  const text = await readText(kept);
  if (text === "") return;
  await mkdir(dataDir, { recursive: true });
  await writeFile(join(dataDir, NAME), text.replace(image.real, image.claimed));
}

/**
 * Keeps a node's result for later test nodes, and makes it final: where `/dev/kvm` opens but hangs
 * guests, each start of a node would otherwise wait for another trial.
 */
export async function keepTrial(dataDir: string): Promise<void> {
  const here = join(dataDir, NAME);
  const found = await readText(here);
  const text = found.replace(',"kvm_failed":true', "");
  if (text !== found) await writeFile(here, text);
  if (text !== "" && text !== (await readText(kept))) await put(here, kept);
}

const readText = (path: string) => readFile(path, "utf8").catch(() => "");
