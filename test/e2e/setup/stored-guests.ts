/** Measures what saved guests take of a node's disk, and makes templates for that. */
import { execa } from "execa";
import { expect } from "vitest";
import type { Row, TestDaemon } from "../../support/daemon.ts";
import { scaled } from "../../support/time-scale.ts";
import { cli } from "../../support/web-cluster.ts";

/** For what a node does in the background. */
export const SOON = { timeout: scaled(60_000), interval: 250 };

/** Counts a file with several links once, and leaves out the catalog with its spare space. */
export async function usedMib({ dataDir }: TestDaemon): Promise<number> {
  // Fails if a file is removed meanwhile, but still prints the sum.
  const { stdout } = await execa("du", ["-sk", "--exclude=catalog", dataDir], { reject: false });
  return Number.parseInt(stdout) / 1_024;
}

export async function grownMib(node: TestDaemon, work: () => Promise<unknown>): Promise<number> {
  const before = await usedMib(node);
  await work();
  return (await usedMib(node)) - before;
}

/** Makes a template with a web server. @returns its job's log */
export async function makeWeb(node: TestDaemon, name: string, flags = "--memory 128m") {
  const server = `--cmd httpd --arg=-f --arg=-p8080 --arg=-h/www --expose-port 8080 --env NAME=${name}`;
  await cli(
    node,
    `tpl create-from-image --image builtin:busybox --name ${name} ${server} ${flags} --wait`,
  );
  const { template_id } = await node.get(`/v1/templates/${name}`);
  const job = (await node.items("/v1/jobs")).find((job) => job["template_id"] === template_id);
  return (await node.log(String(job?.["job_id"]))).join("\n");
}

/** Lists the digests of the node's base snapshots, as the node tells them to the others. */
export async function listBases(node: TestDaemon, nodeId: string): Promise<string[]> {
  const fact = (await node.items("/v1/nodes")).find(({ node_id }) => node_id === nodeId);
  expect(fact, nodeId).toBeDefined();
  return ((fact?.["base_snapshots"] ?? []) as Row[]).map(({ digest }) => String(digest)).sort();
}

export const sh = (node: TestDaemon, sandbox: string, script: string): Promise<string> =>
  cli(node, `exec ${sandbox} busybox sh -ec`, script);

/** Gives the guest 32 MiB that differ from every other saved page. */
export const FILL = `busybox head -c 1048576 /dev/urandom >/dev/shm/part
  busybox cat ${"/dev/shm/part ".repeat(31)} >/dev/shm/data`;
export const SUM = "busybox md5sum /dev/shm/data";
